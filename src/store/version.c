/* SPDX-License-Identifier: Apache-2.0 */
#include "store/version.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "basic/file.h"
#include "format/layout.h"
#include "format/manifest.h"

enum { COPY_BUFFER_BYTES = 1 << 20, SUM_MAXIMUM = 4096 };

/* Reads a whole small file. The caller frees the data. */
static int read_whole(struct store_version *version, const char *path, size_t maximum,
                      char **ret_data, size_t *ret_length, struct error *error)
{
    const struct store_ops *ops = version->store->ops;
    CLEANUP(free_ptr) char *data = NULL;
    struct store_stat size;
    size_t length = 0;
    int r = ops->stat(version, path, &size, error);

    if (r < 0)
        return r;
    if (size.bytes > maximum)
        return error_set(error, "snapshot-damaged", EFBIG, "'%s' is too large", path);
    data = malloc((size_t)size.bytes + 1);
    if (!data)
        return error_set(error, "out-of-memory", ENOMEM, "Can't read '%s'", path);
    r = ops->read_range(version, path, 0, data, (size_t)size.bytes, &length, error);
    if (r < 0)
        return r;
    *ret_data = STEAL_PTR(data);
    *ret_length = length;
    return 0;
}

int version_manifest(struct store_version *version, struct manifest **ret_manifest,
                     struct error *error)
{
    CLEANUP(free_ptr) char *data = NULL;
    CLEANUP(free_ptr) char *sum = NULL;
    size_t length = 0, sum_length = 0;
    int r = read_whole(version, SNAPSHOT_MANIFEST, MANIFEST_BYTES_MAXIMUM, &data, &length, error);

    if (r < 0)
        return r;
    r = read_whole(version, SNAPSHOT_MANIFEST_SUM, SUM_MAXIMUM, &sum, &sum_length, error);
    if (r < 0)
        return r;
    return manifest_check(data, length, sum, sum_length, ret_manifest, error);
}

int version_copy_file(struct store_version *version, const char *path, int to, struct error *error)
{
    CLEANUP(close_fd)
    int fd = file_open_beneath(to, path, O_WRONLY | O_CREAT | O_EXCL | O_NOCTTY, 0600);
    CLEANUP(free_ptr) char *buffer = malloc(COPY_BUFFER_BYTES);
    uint64_t offset = 0;
    size_t length = COPY_BUFFER_BYTES;

    if (fd < 0)
        return error_set(error, snapshot_write_code(fd), fd, "Can't copy '%s'", path);
    if (!buffer)
        return error_set(error, "out-of-memory", ENOMEM, "Can't copy '%s'", path);
    while (length == COPY_BUFFER_BYTES) {
        int r = version->store->ops->read_range(version, path, offset, buffer, COPY_BUFFER_BYTES,
                                                &length, error);

        if (r < 0)
            return r;
        r = file_write_all(fd, buffer, length);
        if (r < 0)
            return error_set(error, snapshot_write_code(r), r, "Can't copy '%s'", path);
        offset += length;
    }
    return 0;
}
