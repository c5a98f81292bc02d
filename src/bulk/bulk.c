/* SPDX-License-Identifier: Apache-2.0 */
#include "bulk/bulk.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "basic/file.h"
#include "basic/text.h"
#include "blob/blob.h"
#include "bulk/direct-reader.h"
#include "bulk/writer.h"
#include "copy/compression.h"
#include "copy/file.h"
#include "copy/hash.h"
#include "format/manifest.h"

enum { CHECK_BYTES = 64 * 1024, STEP_BYTES = 256 * 1024, DISK_THREADS = 8 };

struct bulk {
    const struct manifest *manifest;
    struct blobs *source; /* for shards in a remote store; NULL: all are local */
    int index_fd;
    struct extent_index index;
    uint64_t *sizes; /* of the shards, from the manifest */
    int *shards;     /* descriptors, or negative errnos */
    void **maps;     /* the mapped shards; NULL: not mapped */
    size_t count;
    struct direct_reader *direct;
};

static int open_index(struct bulk *bulk, const struct snapshot *snapshot,
                      const struct manifest_file *file, struct error *error)
{
    struct extent_shards shards = {.sizes = bulk->sizes, .count = bulk->count};
    struct copy_files files = {.fds = &bulk->index_fd};
    struct copy_endpoint source = copy_source_files(&files);
    struct digest digest;
    struct stat st;
    int r;

    bulk->index_fd = snapshot_open_file(snapshot, file->path);
    if (bulk->index_fd < 0)
        return error_set(error, "snapshot-read", bulk->index_fd, "Can't open '%s'", file->path);
    if (fstat(bulk->index_fd, &st) < 0 || (uint64_t)st.st_size != file->bytes) {
        (void)error_set(error, "snapshot-damaged", 0, "'%s' has another length", file->path);
        return -EBADMSG;
    }
    /* The index contains the checksums of all other bulk data, so it is verified itself before it
     * is used. */
    r = digest_objects(&source, &file->bytes, 1, NULL, 1, NULL, &digest, error);
    if (r < 0)
        return r;
    if (!digest_equal(&digest, &file->digest)) {
        (void)error_set(error, "snapshot-damaged", 0, "'%s' does not match its checksum",
                        file->path);
        return -EBADMSG;
    }
    return extent_index_open(bulk->index_fd, &shards, &bulk->index, error);
}

int snapshot_open_bulk(const struct snapshot *snapshot, struct bulk **ret_bulk, struct error *error)
{
    const struct manifest *manifest = snapshot_contents(snapshot);
    CLEANUP(free_bulk) struct bulk *bulk = allocate(sizeof *bulk);
    int r;

    bulk->index_fd = bulk->index.fd = -1;
    bulk->manifest = manifest;
    bulk->source = snapshot_blobs(snapshot)->remote ? snapshot_blobs(snapshot) : NULL;
    bulk->sizes = allocate((manifest->shard_count + 1) * sizeof *bulk->sizes);
    bulk->shards = allocate((manifest->shard_count + 1) * sizeof *bulk->shards);
    for (; bulk->count < manifest->shard_count; bulk->count++) {
        const struct manifest_file *file = manifest->shards[bulk->count];

        bulk->sizes[bulk->count] = file->bytes;
        bulk->shards[bulk->count] =
            bulk->source ? -EREMOTE : snapshot_open_file(snapshot, file->path);
    }
    bulk->direct = direct_reader_new(bulk->shards, bulk->count);
    if (manifest->bulk_index) {
        r = open_index(bulk, snapshot, manifest->bulk_index, error);
        if (r < 0)
            return r;
    }
    *ret_bulk = STEAL_PTR(bulk);
    return 0;
}

/* Without a manifest the shards are the files 0, 1, 2 and so on, up to the first missing number. */
int bulk_open_directory(int directory, struct bulk **ret_bulk, struct error *error)
{
    CLEANUP(free_bulk) struct bulk *bulk = allocate(sizeof *bulk);
    struct extent_shards shards;
    int r;

    bulk->sizes = allocate(MANIFEST_SHARDS_MAXIMUM * sizeof *bulk->sizes);
    bulk->shards = allocate(MANIFEST_SHARDS_MAXIMUM * sizeof *bulk->shards);
    bulk->index_fd = bulk->index.fd = file_open_beneath(directory, BULK_INDEX, O_RDONLY, 0);
    if (bulk->index_fd < 0)
        return error_set(error, "snapshot-read", bulk->index_fd, "Can't open '%s'", BULK_INDEX);
    for (; bulk->count < MANIFEST_SHARDS_MAXIMUM; bulk->count++) {
        CLEANUP(free_ptr) char *path = text_format(BULK_DIRECTORY "/%zu", bulk->count);
        int fd = file_open_beneath(directory, path, O_RDONLY, 0);
        struct stat st;

        if (fd == -ENOENT)
            break;
        if (fd < 0 || fstat(fd, &st) < 0)
            return error_set(error, "snapshot-read", fd < 0 ? fd : errno, "Can't open '%s'", path);
        bulk->shards[bulk->count] = fd;
        bulk->sizes[bulk->count] = (uint64_t)st.st_size;
    }
    bulk->direct = direct_reader_new(bulk->shards, bulk->count);
    shards = (struct extent_shards){.sizes = bulk->sizes, .count = bulk->count};
    r = extent_index_open(bulk->index_fd, &shards, &bulk->index, error);
    if (r < 0)
        return r;
    *ret_bulk = STEAL_PTR(bulk);
    return 0;
}

const struct extent_index *bulk_index(const struct bulk *bulk)
{
    return &bulk->index;
}

int bulk_shard(const struct bulk *bulk, uint32_t shard)
{
    return shard < bulk->count ? bulk->shards[shard] : -ENOENT;
}

unsigned bulk_threads(const struct bulk *bulk)
{
    unsigned threads = copy_threads(0);

    for (size_t i = 0; threads < DISK_THREADS && i < bulk->count; i++) {
        if (bulk->sizes[i] > 0 && direct_reader_applies(bulk->direct, i, bulk->sizes[i] - 1))
            return DISK_THREADS;
    }
    return threads;
}

static int report_extent_error(const struct extent *extent, const char *code, int number,
                               const char *what, struct error *error)
{
    CLEANUP(free_ptr) char *name = extent_describe(extent);
    int r = error_set(error, code, number, "Bulk data of the snapshot %s: %s", what, name);

    return number ? r : -EBADMSG;
}

int bulk_read_shard(const struct bulk *bulk, uint32_t shard, uint64_t offset, void *buffer,
                    size_t length, size_t *ret_length, struct error *error)
{
    int fd = bulk_shard(bulk, shard);
    size_t done = 0;

    if (fd == -EREMOTE) {
        CLEANUP(close_blob) struct blob *blob = NULL;
        int r = blob_open(bulk->source, bulk->manifest->shards[shard]->path, &blob);

        if (r == 0)
            r = blob_read(blob, offset, buffer, length, ret_length);
        return r < 0 ? error_set(error, "snapshot-read", r, "Can't read shard %u", shard) : 0;
    }
    if (fd < 0)
        return error_set(error, "snapshot-read", fd, "Can't open shard %u", (unsigned)shard);
    while (done < length) {
        ssize_t n = pread(fd, (char *)buffer + done, length - done, (off_t)(offset + done));

        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return error_set(error, "snapshot-read", errno, "Can't read shard %u", (unsigned)shard);
        if (n == 0)
            break;
        done += (size_t)n;
    }
    *ret_length = done;
    return 0;
}

static int read_stored(const struct bulk *bulk, const struct extent *extent, uint64_t done,
                       void *buffer, size_t length, struct error *error)
{
    struct error problem = ERROR_INIT;
    size_t got = 0;
    int r =
        bulk_read_shard(bulk, extent->shard, extent->offset + done, buffer, length, &got, &problem);

    if (r < 0) {
        r = report_extent_error(extent, "snapshot-read", problem.number ? problem.number : EIO,
                                "can't be read", error);
        error_done(&problem);
        return r;
    }
    return got == length
               ? 0
               : report_extent_error(extent, "snapshot-damaged", 0, "is not complete", error);
}

static int check_digest(const struct extent *extent, const void *data, struct error *error)
{
    struct digest digest;

    if (digest_bytes(data, extent_padded(extent), &digest) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "No memory for a checksum");
    if (!digest_equal(&digest, &extent->digest))
        return report_extent_error(extent, "snapshot-damaged", 0, "does not match its checksum",
                                   error);
    return 0;
}

int bulk_direct_shard(const struct bulk *bulk, const struct extent *extent)
{
    return direct_reader_choose(bulk->direct, extent->shard, extent->offset, extent_padded(extent));
}

int bulk_decode_extent(const struct extent *extent, const void *blocks, void *buffer,
                       const void **ret_data, struct error *error)
{
    int r = check_digest(extent, blocks, error);

    if (r < 0)
        return r;
    if (extent->form != EXTENT_PLAIN)
        r = compression_unpack(extent->form == EXTENT_LZ4 ? COMPRESSION_LZ4 : COMPRESSION_ZSTD,
                               blocks, extent->stored, buffer, extent->length);
    if (r == -ENOMEM)
        return error_set(error, "out-of-memory", r, "No memory to decompress data");
    if (r < 0)
        return report_extent_error(extent, "snapshot-damaged", 0, "can't be decompressed", error);
    *ret_data = extent->form == EXTENT_PLAIN ? blocks : buffer;
    return 0;
}

/* Reads an extent in steps, and adds each to the checksum while it is in the processor's cache. If
 * the buffer is smaller than the extent, each step overwrites the previous one. */
static int read_and_check(const struct bulk *bulk, const struct extent *extent, char *buffer,
                          size_t size, struct error *error)
{
    const struct hash_operations *hash = hash_best();
    size_t step = size < STEP_BYTES ? size : STEP_BYTES;
    struct digest digest;
    void *state;
    int r = 0;

    state = hash->begin();
    if (!state)
        return error_set(error, "out-of-memory", ENOMEM, "No memory for a checksum");
    for (uint64_t done = 0; r == 0 && done < extent_padded(extent);) {
        uint64_t left = extent_padded(extent) - done;
        size_t length = left < step ? (size_t)left : step;
        char *part = size < extent_padded(extent) ? buffer : buffer + done;

        r = read_stored(bulk, extent, done, part, length, error);
        if (r == 0)
            hash->update(state, part, length);
        done += length;
    }
    hash->end(state, digest.bytes);
    if (r < 0)
        return r;
    if (!digest_equal(&digest, &extent->digest))
        return report_extent_error(extent, "snapshot-damaged", 0, "does not match its checksum",
                                   error);
    return 0;
}

/* `direct`: the result of bulk_direct_shard(). */
static int read_and_decode(const struct bulk *bulk, const struct extent *extent, int direct,
                           void *buffer, const void **ret_data, struct error *error)
{
    size_t length = extent_padded(extent);
    CLEANUP(free_ptr) void *packed = NULL;
    void *blocks;
    int r = 0;

    if (extent->form == EXTENT_PLAIN && direct < 0 && !bulk->source) {
        r = read_and_check(bulk, extent, buffer, length, error);
        if (r == 0)
            *ret_data = buffer;
        return r;
    }
    if (extent->form != EXTENT_PLAIN)
        packed = aligned_alloc(EXTENT_ALIGNMENT, length);
    blocks = extent->form == EXTENT_PLAIN ? buffer : packed;
    if (!blocks)
        return error_set(error, "out-of-memory", ENOMEM, "No memory for compressed data");
    if (direct < 0 || pread(direct, blocks, length, (off_t)extent->offset) != (ssize_t)length)
        r = read_stored(bulk, extent, 0, blocks, length, error);
    return r < 0 ? r : bulk_decode_extent(extent, blocks, buffer, ret_data, error);
}

int bulk_read_extent(const struct bulk *bulk, const struct extent *extent, void *buffer,
                     struct error *error)
{
    const void *data;

    if (extent->form == EXTENT_ZERO) {
        memset(buffer, 0, extent->length);
        return 0;
    }
    return read_and_decode(bulk, extent, bulk_direct_shard(bulk, extent), buffer, &data, error);
}

/* A read error in a mapping kills the process (SIGBUS). A tmpfs has no read errors, except beyond
 * the end of a file that is shorter than it should be; such a file is left to bulk_read_extent().
 */
void bulk_map_shards(struct bulk *bulk)
{
    bulk->maps = allocate((bulk->count + 1) * sizeof *bulk->maps);
    for (size_t i = 0; i < bulk->count; i++) {
        struct statfs system;
        struct stat st;
        void *map;

        if (bulk->shards[i] < 0 || bulk->sizes[i] == 0 || fstatfs(bulk->shards[i], &system) < 0 ||
            system.f_type != TMPFS_MAGIC || fstat(bulk->shards[i], &st) < 0 ||
            (uint64_t)st.st_size < bulk->sizes[i])
            continue;
        map = mmap(NULL, bulk->sizes[i], PROT_READ, MAP_SHARED, bulk->shards[i], 0);
        bulk->maps[i] = map == MAP_FAILED ? NULL : map;
    }
}

int bulk_view_extent(const struct bulk *bulk, const struct extent *extent, int direct, void *buffer,
                     const void **ret_data, struct error *error)
{
    const char *map = bulk->maps && extent->form == EXTENT_PLAIN ? bulk->maps[extent->shard] : NULL;

    return map ? bulk_decode_extent(extent, map + extent->offset, buffer, ret_data, error)
               : read_and_decode(bulk, extent, direct, buffer, ret_data, error);
}

int bulk_check_extent(const struct bulk *bulk, const struct extent *extent, struct error *error)
{
    char buffer[CHECK_BYTES];

    return extent->form == EXTENT_ZERO ? 0
                                       : read_and_check(bulk, extent, buffer, sizeof buffer, error);
}

void bulk_free(struct bulk *bulk)
{
    if (!bulk)
        return;
    for (size_t i = 0; i < bulk->count; i++) {
        if (bulk->maps && bulk->maps[i])
            (void)munmap(bulk->maps[i], bulk->sizes[i]);
        close_fd(&bulk->shards[i]);
    }
    close_fd(&bulk->index_fd);
    direct_reader_free(bulk->direct);
    free(bulk->maps);
    free(bulk->shards);
    free(bulk->sizes);
    free(bulk);
}
