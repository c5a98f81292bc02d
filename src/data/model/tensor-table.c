/* SPDX-License-Identifier: Apache-2.0 */
#include "data/model/tensor-table.h"

#include <sys/stat.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"

#define LFS_POINTER "version https://git-lfs"

int model_header_read(const struct model_file *file, void *buffer, size_t length, uint64_t offset,
                      struct error *error)
{
    int r = file_read_at(file->fd, buffer, length, offset);

    if (r == -ENODATA)
        return error_set(error, "model-format", EBADMSG, "it ends within its header");
    return r < 0 ? error_set(error, "model-path", r, "can't read it") : 0;
}

int tensor_table_append(struct model_file *file, struct tensor_range tensor, struct error *error)
{
    if (file->tensor_count == MODEL_TENSORS_MAXIMUM)
        return error_set(error, "model-format", EFBIG, "it has more than %d tensors",
                         MODEL_TENSORS_MAXIMUM);
    if (ARRAY_GROW(file->tensors, file->tensor_count) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "can't list its tensors");
    file->tensors[file->tensor_count++] = tensor;
    return 0;
}

static int compare_tensor_offsets(const void *a, const void *b)
{
    const struct tensor_range *first = a, *second = b;

    return (first->offset > second->offset) - (first->offset < second->offset);
}

void tensor_table_sort(struct model_file *file)
{
    if (file->tensor_count > 0)
        qsort(file->tensors, file->tensor_count, sizeof *file->tensors, compare_tensor_offsets);
}

/* Sorts the tensors, and drops the empty ones. */
static int tensor_table_finish(struct model_file *file, struct error *error)
{
    uint64_t end = 0;
    size_t kept = 0;

    tensor_table_sort(file);
    for (size_t i = 0; i < file->tensor_count; i++) {
        const struct tensor_range tensor = file->tensors[i];

        if (tensor.length == 0)
            continue;
        if (tensor.offset < end)
            return error_set(error, "model-format", EBADMSG, "two of its tensors overlap");
        end = tensor.offset + tensor.length;
        file->tensors[kept++] = tensor;
    }
    file->tensor_count = kept;
    return 0;
}

static int read_tensors_by_format(struct model_file *file, struct error *error)
{
    char start[sizeof LFS_POINTER] = {0};
    struct stat st;
    int r;

    if (fstat(file->fd, &st) < 0)
        return error_set(error, "model-path", errno, "can't read its size");
    file->bytes = (uint64_t)st.st_size;
    r = model_header_read(file, start, file->bytes < sizeof start ? file->bytes : sizeof start - 1,
                          0, error);
    if (r < 0)
        return r;
    if (text_starts_with(start, "GGUF"))
        return gguf_read_tensors(file, error);
    if (start[sizeof(uint64_t)] == '{')
        return safetensors_read_tensors(file, error);
    return error_set(error, "model-format", EBADMSG, "%s",
                     text_equal(start, LFS_POINTER)
                         ? "it is only a pointer of Git LFS; run `git lfs pull`"
                         : "it is neither safetensors nor GGUF");
}

int model_file_read_tensors(struct model_file *file, struct error *error)
{
    int r = read_tensors_by_format(file, error);

    if (r == 0)
        r = tensor_table_finish(file, error);
    return r < 0 ? error_wrap(error, r, "Can't use the model file %s", file->path) : 0;
}
