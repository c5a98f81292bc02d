/* SPDX-License-Identifier: Apache-2.0 */
#include "data/bulk/writer.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "base/basic/array.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/format/layout.h"
#include "data/format/manifest.h"
#include "data/pack/write/stream.h"

struct bulk_writer {
    int directory;
    int shards[MANIFEST_SHARDS_MAXIMUM];
    bool lent[MANIFEST_SHARDS_MAXIMUM];
    unsigned count;
    enum compression compression;
    struct shard_stream *stream;
    const struct bulk_matcher *matcher;
    struct extent *extents; /* in any order, because several threads and devices write them */
    size_t extent_count;
    bool finished; /* the index is written */
    bool has_adopted;
    json_t *models; /* NULL: none */
    uint64_t model_sizes[MANIFEST_MODELS_MAXIMUM];
};

static int report_write_error(int number, const char *what, struct error *error)
{
    return error_set(error, snapshot_write_code(number), number, "Can't %s", what);
}

static char *shard_path(unsigned shard)
{
    return text_format("%s/%u", BULK_DIRECTORY, shard);
}

/* Truncates an existing file, because the index is written again after a failure. */
static int create_bulk_file(int directory, const char *path)
{
    int fd = openat(directory, path, O_RDWR | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);

    return fd < 0 ? -errno : fd;
}

int bulk_writer_new(int directory, struct bulk_writer **ret_writer, struct error *error)
{
    struct bulk_writer *writer;

    if (mkdirat(directory, BULK_DIRECTORY, 0700) < 0)
        return report_write_error(errno, "create the directory of bulk data", error);
    writer = allocate(sizeof *writer);
    writer->directory = directory;
    *ret_writer = writer;
    return 0;
}

void bulk_writer_set_compression(struct bulk_writer *writer, enum compression compression)
{
    writer->compression = compression;
}

enum compression bulk_writer_compression(const struct bulk_writer *writer)
{
    return writer->compression;
}

void bulk_writer_set_stream(struct bulk_writer *writer, struct shard_stream *stream)
{
    writer->stream = stream;
}

struct shard_stream *bulk_writer_stream(const struct bulk_writer *writer)
{
    return writer->stream;
}

void bulk_writer_set_matcher(struct bulk_writer *writer, const struct bulk_matcher *matcher)
{
    writer->matcher = matcher;
}

const struct bulk_matcher *bulk_writer_matcher(const struct bulk_writer *writer)
{
    return writer->matcher;
}

int bulk_writer_take_references(struct bulk_writer *writer, struct extent **ret_references,
                                size_t *ret_count, struct error *error)
{
    struct extent *references = calloc(writer->extent_count + 1, sizeof *references);
    size_t count = 0, kept = 0;

    if (!references)
        return error_set(error, "out-of-memory", ENOMEM, "Too many extents in a snapshot");
    for (size_t i = 0; i < writer->extent_count; i++) {
        if (writer->extents[i].form == EXTENT_MODEL)
            references[count++] = writer->extents[i];
        else
            writer->extents[kept++] = writer->extents[i];
    }
    writer->extent_count = kept;
    *ret_references = references;
    *ret_count = count;
    return 0;
}

static int add_shard(struct bulk_writer *writer, struct error *error)
{
    CLEANUP(free_ptr) char *path = shard_path(writer->count);
    int fd = writer->count < MANIFEST_SHARDS_MAXIMUM ? create_bulk_file(writer->directory, path)
                                                     : -E2BIG;

    if (fd < 0)
        return report_write_error(fd, "create a file for bulk data", error);
    writer->shards[writer->count++] = fd;
    return 0;
}

int bulk_writer_lend(struct bulk_writer *writer, unsigned count, unsigned *ret_first,
                     struct error *error)
{
    unsigned first = 0, free = 0;

    assert(count > 0);
    /* The first gap that is large enough, which may end behind the last file. */
    for (unsigned i = 0; i < writer->count && free < count; i++) {
        free = writer->lent[i] ? 0 : free + 1;
        first = i + 1 - free;
    }
    while (writer->count < first + count) {
        int r = add_shard(writer, error);

        if (r < 0)
            return r;
    }
    for (unsigned i = 0; i < count; i++)
        writer->lent[first + i] = true;
    *ret_first = first;
    return 0;
}

void bulk_writer_return(struct bulk_writer *writer, unsigned first, unsigned count)
{
    assert(first + count <= writer->count);
    for (unsigned i = 0; i < count; i++)
        writer->lent[first + i] = false;
}

int bulk_writer_shard(const struct bulk_writer *writer, unsigned shard)
{
    assert(shard < writer->count);
    return writer->shards[shard];
}

int bulk_writer_adopt(struct bulk_writer *writer, int from, const char *path, struct error *error)
{
    CLEANUP(free_ptr) char *name = shard_path(writer->count);
    int fd = file_open_beneath(from, path, O_RDWR | O_NOFOLLOW, 0);

    if (fd < 0)
        return report_write_error(fd, "open a file of bulk data", error);
    if (writer->count == MANIFEST_SHARDS_MAXIMUM ||
        renameat(from, path, writer->directory, name) < 0) {
        int number = writer->count == MANIFEST_SHARDS_MAXIMUM ? E2BIG : errno;

        close_fd(&fd);
        return report_write_error(number, "add a file of bulk data", error);
    }
    writer->shards[writer->count] = fd;
    writer->lent[writer->count] = true; /* complete: nothing is appended to it */
    writer->has_adopted = true;
    return (int)writer->count++;
}

int bulk_writer_add(struct bulk_writer *writer, const struct extent *extent, struct error *error)
{
    if (writer->finished)
        return error_set(error, "snapshot-extents", EINVAL,
                         "Can't add bulk data after the index was written");
    if (ARRAY_GROW(writer->extents, writer->extent_count) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Too many extents in a snapshot");
    writer->extents[writer->extent_count++] = *extent;
    return 0;
}

/* Extends a shard to whole blocks, and to the length that it has in a stream. The added bytes are
 * zero. */
static int complete_shard(const struct bulk_writer *writer, unsigned shard, uint64_t *ret_size)
{
    const int fd = writer->shards[shard];
    struct stat st;
    uint64_t size;

    if (fstat(fd, &st) < 0)
        return -errno;
    size = ((uint64_t)st.st_size + EXTENT_ALIGNMENT - 1) & ~(uint64_t)(EXTENT_ALIGNMENT - 1);
    if (writer->stream)
        size = MAX(size, shard_stream_length(writer->stream, shard));
    if (size != (uint64_t)st.st_size && ftruncate(fd, (off_t)size) < 0)
        return -errno;
    *ret_size = size;
    return 0;
}

int bulk_writer_finish(struct bulk_writer *writer, struct error *error)
{
    uint64_t sizes[MANIFEST_SHARDS_MAXIMUM];
    struct extent_shards shards = {.sizes = sizes,
                                   .count = writer->count,
                                   .model_sizes = writer->model_sizes,
                                   .model_count = json_array_size(writer->models)};
    CLEANUP(free_ptr) void *index = NULL;
    CLEANUP(close_fd) int fd = -1;
    int r;

    if (writer->finished)
        return 0;
    for (unsigned i = 0; i < writer->count; i++) {
        r = complete_shard(writer, i, &sizes[i]);
        if (r < 0)
            return report_write_error(r, "complete a file of bulk data", error);
    }
    fd = create_bulk_file(writer->directory, BULK_INDEX);
    if (fd < 0)
        return report_write_error(fd, "create the index of bulk data", error);
    r = extent_index_format(writer->extents, writer->extent_count, &shards, &index, error);
    if (r < 0)
        return r;
    r = file_write_all(fd, index, (writer->extent_count + 1) * EXTENT_RECORD_BYTES);
    if (r < 0)
        return report_write_error(r, "write the index of bulk data", error);
    writer->finished = true;
    return 0;
}

void bulk_writer_restart(struct bulk_writer *writer)
{
    for (unsigned i = 0; i < writer->count; i++)
        writer->lent[i] = true;
    free(STEAL_PTR(writer->extents));
    writer->extent_count = 0;
    writer->finished = false;
}

uint32_t bulk_writer_add_model(struct bulk_writer *writer, const char *path, uint64_t bytes,
                               const struct digest *rest)
{
    const size_t number = json_array_size(writer->models);
    char sum[DIGEST_HEX_LENGTH + 1];

    assert(number < MANIFEST_MODELS_MAXIMUM);
    if (!writer->models)
        writer->models = json_array();
    digest_to_hex(rest, sum);
    (void)json_array_append_new(writer->models, json_build("{s:s, s:I, s:s}", "path", path, "bytes",
                                                           (json_int_t)bytes, "rest", sum));
    writer->model_sizes[number] = bytes;
    return (uint32_t)number;
}

json_t *bulk_writer_models(const struct bulk_writer *writer)
{
    return writer ? writer->models : NULL;
}

bool bulk_writer_has_adopted(const struct bulk_writer *writer)
{
    return writer->has_adopted;
}

bool bulk_writer_has_shard(const struct bulk_writer *writer, const char *path)
{
    uint64_t shard;

    return writer && text_starts_with(path, BULK_DIRECTORY "/") &&
           text_to_uint64(path + strlen(BULK_DIRECTORY "/"), &shard) == 0 && shard < writer->count;
}

json_t *bulk_writer_json(const struct bulk_writer *writer)
{
    json_t *shards = json_array(), *memory = json_object(), *bulk;
    uint64_t kinds[EXTENT_KINDS] = {0}, zero = 0, saved = 0, referred = 0;

    /* Only the extents of a written index are checked. */
    for (size_t i = 0; writer->finished && i < writer->extent_count; i++) {
        const struct extent *extent = &writer->extents[i];

        kinds[extent->kind] += extent->length;
        if (extent->form == EXTENT_ZERO)
            zero += extent->length;
        else if (extent->form == EXTENT_MODEL)
            referred += extent->length;
        else
            saved += extent->length - extent_padded(extent);
    }
    for (unsigned i = 0; i < writer->count; i++) {
        CLEANUP(free_ptr) char *path = shard_path(i);

        (void)json_array_append_new(shards, json_string(path));
    }
    for (unsigned kind = 0; kind < EXTENT_KINDS; kind++) {
        if (extent_kind_name(kind))
            (void)json_object_set_new(memory, extent_kind_name(kind),
                                      json_integer((json_int_t)kinds[kind]));
    }
    bulk = json_build("{s:s, s:o, s:I, s:o, s:I, s:I}", "index", BULK_INDEX, "shards", shards,
                      "extents", (json_int_t)writer->extent_count, "memory", memory, "zero",
                      (json_int_t)zero, "saved_by_compression", (json_int_t)saved);
    if (writer->models)
        (void)json_object_set_new(bulk, "referred", json_integer((json_int_t)referred));
    return bulk;
}

void bulk_writer_free(struct bulk_writer *writer)
{
    if (!writer)
        return;
    for (unsigned i = 0; i < writer->count; i++)
        close_fd(&writer->shards[i]);
    json_decref(writer->models);
    free(writer->extents);
    free(writer);
}
