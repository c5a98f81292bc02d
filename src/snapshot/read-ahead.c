/* SPDX-License-Identifier: Apache-2.0 */
#include "snapshot/read-ahead.h"

#include <linux/magic.h>
#include <stdatomic.h>
#include <sys/statfs.h>

#include "basic/text.h"
#include "blob/blob.h"
#include "bulk/bulk.h"
#include "bulk/direct-reader.h"
#include "copy/parallel.h"
#include "format/manifest.h"

enum {
    SNAPSHOT_MINIMUM = 64 << 20,
    BYTES_MAXIMUM = 1 << 30,
    PIECE = 1 << 20,
    THREADS = 4, /* they wait for the storage */
    SLICE_EXTENTS = 16,
};

struct read_ahead {
    const struct bulk *bulk;
    atomic_uint_least64_t next, bytes;
};

static int read_extents_ahead(void *context, unsigned thread, const atomic_bool *stop,
                              struct error *error)
{
    struct read_ahead *ahead = context;
    const struct extent_index *index = bulk_index(ahead->bulk);
    CLEANUP(free_ptr) char *buffer = allocate(PIECE);
    uint64_t first;

    (void)thread;
    while (!atomic_load(stop) &&
           (first = atomic_fetch_add(&ahead->next, SLICE_EXTENTS)) < index->count) {
        struct extent_cursor cursor;
        struct extent extent;

        extent_cursor_slice(index, first, SLICE_EXTENTS, &cursor);
        while (extent_cursor_next(&cursor, &extent, error) > 0) {
            size_t length = extent.stored < PIECE ? extent.stored : PIECE;

            /* The other kinds come last in the index, and others read them already. */
            if (extent.kind > EXTENT_SHARED ||
                atomic_fetch_add(&ahead->bytes, length) > BYTES_MAXIMUM)
                return 0;
            if (length > 0 &&
                !page_is_cached(bulk_shard(ahead->bulk, extent.shard), extent.offset + length - 1))
                (void)bulk_read_shard(ahead->bulk, extent.shard, extent.offset, buffer, length,
                                      &length, NULL);
        }
    }
    return 0;
}

static int run_read_ahead(void *context, const struct progress *progress, struct error *error)
{
    CLEANUP(free_bulk) struct bulk *bulk = NULL;
    int r = snapshot_open_bulk(context, &bulk, error);

    (void)progress;
    return r < 0 ? r
                 : parallel_run(THREADS, read_extents_ahead, &(struct read_ahead){.bulk = bulk},
                                error);
}

struct helper *snapshot_read_ahead(const struct snapshot *snapshot)
{
    struct helper *helper = NULL;
    struct statfs fs;

    if (snapshot_contents(snapshot)->bulk_index && snapshot_bytes(snapshot) >= SNAPSHOT_MINIMUM &&
        !snapshot_blobs(snapshot)->remote && fstatfs(snapshot_stored(snapshot), &fs) == 0 &&
        fs.f_type != TMPFS_MAGIC)
        (void)helper_start(run_read_ahead, (void *)(uintptr_t)snapshot, HELPER_IS_SILENT, &helper,
                           NULL);
    return helper;
}
