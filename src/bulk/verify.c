/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each extent has its own checksum, so threads can verify extents in any order. Blocks that belong
 * to no extent have to be zero. To find them, a map records for each block whether it belongs to an
 * extent; it needs 32 MiB for a shard of 1 TiB.
 */
#include "bulk/verify.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "basic/interrupt.h"
#include "basic/text.h"
#include "copy/parallel.h"
#include "copy/zeros.h"

enum {
    SLICE_EXTENTS = 4, /* extents that a thread verifies at a time: up to 256 MiB */
    MAP_BITS = 64,
};

typedef atomic_uint_least64_t block_bits;

struct bulk_check {
    const struct bulk *bulk;
    const struct extent_index *index;
    const struct progress *progress;
    uint64_t total;
    block_bits **maps; /* of each shard; a bit is set where the block belongs to an extent */
    struct bulk_damage *damages;
    pthread_mutex_t lock; /* protects `damages` */
    atomic_uint_least64_t next;
    atomic_uint_least64_t done;
};

static void mark_blocks(block_bits *map, const struct extent *extent)
{
    uint64_t block = extent->offset / EXTENT_ALIGNMENT;
    uint64_t end = block + extent_padded(extent) / EXTENT_ALIGNMENT;

    while (block < end) {
        uint64_t first = block % MAP_BITS, count = MAP_BITS - first;
        uint64_t mask;

        if (count > end - block)
            count = end - block;
        mask = count == MAP_BITS ? UINT64_MAX : ((UINT64_C(1) << count) - 1) << first;
        (void)atomic_fetch_or_explicit(&map[block / MAP_BITS], mask, memory_order_relaxed);
        block += count;
    }
}

static void record_damage(struct bulk_check *check, const struct extent *extent,
                          const struct error *error)
{
    struct bulk_damage *damage = &check->damages[extent->shard];

    (void)pthread_mutex_lock(&check->lock);
    if (!error_is(error, "snapshot-damaged"))
        damage->failure = error->number ? error->number : EIO;
    else if (damage->extents++ == 0 || extent_compare(extent, &damage->first) < 0)
        damage->first = *extent;
    (void)pthread_mutex_unlock(&check->lock);
}

/* Returns 0 if a shard is readable and has the right size, or else an errno. */
static int shard_failure(const struct bulk *bulk, uint32_t shard, uint64_t size)
{
    int fd = bulk_shard(bulk, shard);
    struct stat st;

    if (fd < 0)
        return fd == -EREMOTE ? 0 : -fd;
    if (fstat(fd, &st) < 0)
        return errno;
    return (uint64_t)st.st_size == size ? 0 : ENODATA;
}

static int check_stored(struct bulk_check *check, const struct extent *extent, struct error *error)
{
    struct error problem = ERROR_INIT;
    int r;

    if (extent->form == EXTENT_ZERO || !check->maps[extent->shard])
        return 0;
    mark_blocks(check->maps[extent->shard], extent);
    r = bulk_check_extent(check->bulk, extent, &problem);
    (void)atomic_fetch_add(&check->done, extent_padded(extent));
    if (r < 0 && error_is(&problem, "out-of-memory")) {
        error_move(error, &problem);
        return r;
    }
    if (r < 0)
        record_damage(check, extent, &problem);
    error_done(&problem);
    return 0;
}

/* Called only in the calling thread. Extents can share data, which is then counted more than once.
 * So this never reports the end; bulk_verify() does. */
static int report_progress(struct bulk_check *check, struct error *error)
{
    uint64_t done = atomic_load(&check->done);
    int r = interrupt_check(error);

    if (r == 0 && done < check->total)
        progress_update(check->progress, done, check->total);
    return r;
}

static int check_slices(void *context, unsigned index, const atomic_bool *stop, struct error *error)
{
    struct bulk_check *check = context;

    while (!atomic_load(stop)) {
        uint64_t first = atomic_fetch_add(&check->next, SLICE_EXTENTS);
        struct extent_cursor cursor;
        struct extent extent;
        int r;

        if (first >= check->index->count)
            return 0;
        extent_cursor_slice(check->index, first, SLICE_EXTENTS, &cursor);
        while ((r = extent_cursor_next(&cursor, &extent, error)) > 0) {
            r = check_stored(check, &extent, error);
            if (r == 0 && index == 0)
                r = report_progress(check, error);
            if (r < 0)
                return r;
        }
        if (r < 0)
            return r;
    }
    return 0;
}

/* Checks that blocks that belong to no extent are zero. Skips the holes of the file. */
static void check_unused_blocks(const struct bulk *bulk, uint32_t shard, uint64_t offset,
                                uint64_t end, struct bulk_damage *damage)
{
    int fd = bulk_shard(bulk, shard);
    char block[EXTENT_ALIGNMENT];

    while (offset < end) {
        off_t data = fd < 0 ? (off_t)offset : lseek(fd, (off_t)offset, SEEK_DATA);
        size_t n = 0;

        if (data < 0 && errno == ENXIO)
            return;
        if (data >= 0 && (uint64_t)data > offset)
            offset = (uint64_t)data - (uint64_t)data % sizeof block;
        if (offset >= end)
            return;
        if (bulk_read_shard(bulk, shard, offset, block, sizeof block, &n, NULL) < 0 ||
            n != sizeof block) {
            damage->failure = EIO;
            return;
        }
        if (!copy_is_zero(block, sizeof block))
            damage->stray_bytes += sizeof block;
        offset += sizeof block;
    }
}

static void check_unused(struct bulk_check *check, uint32_t shard)
{
    uint64_t blocks = check->index->shards.sizes[shard] / EXTENT_ALIGNMENT;
    const block_bits *map = check->maps[shard];
    uint64_t unused = 0; /* the first block of the current run of unused blocks */

    if (!check->maps[shard])
        return;
    for (uint64_t block = 0; block < blocks; block++) {
        uint64_t bits = atomic_load_explicit(&map[block / MAP_BITS], memory_order_relaxed);

        /* Skip 64 blocks at once if all or none of them are used: a shard can have millions. */
        if (block % MAP_BITS == 0 && (bits == 0 || (bits == UINT64_MAX && unused == block))) {
            block += MAP_BITS - 1;
            unused = bits ? block + 1 : unused;
            continue;
        }
        if (!(bits >> block % MAP_BITS & 1))
            continue;
        if (unused < block)
            check_unused_blocks(check->bulk, shard, unused * EXTENT_ALIGNMENT,
                                block * EXTENT_ALIGNMENT, &check->damages[shard]);
        unused = block + 1;
    }
    if (unused < blocks)
        check_unused_blocks(check->bulk, shard, unused * EXTENT_ALIGNMENT,
                            blocks * EXTENT_ALIGNMENT, &check->damages[shard]);
}

static void check_done(struct bulk_check *check)
{
    for (size_t i = 0; check->maps && i < check->index->shards.count; i++)
        free(check->maps[i]);
    free(check->maps);
}

int bulk_verify(const struct bulk *bulk, unsigned threads, const struct progress *progress,
                struct bulk_damage *ret_damages, struct error *error)
{
    const struct extent_index *index = bulk_index(bulk);
    CLEANUP(check_done)
    struct bulk_check check = {.bulk = bulk,
                               .index = index,
                               .progress = progress,
                               .damages = ret_damages,
                               .lock = PTHREAD_MUTEX_INITIALIZER};
    int r;

    memset(ret_damages, 0, index->shards.count * sizeof *ret_damages);
    check.maps = calloc(index->shards.count + 1, sizeof(block_bits *));
    if (!check.maps)
        return error_set(error, "out-of-memory", ENOMEM, "Too many shards");
    for (size_t i = 0; i < index->shards.count; i++) {
        uint64_t length = index->shards.sizes[i] / EXTENT_ALIGNMENT / MAP_BITS + 1;

        check.total += index->shards.sizes[i];
        ret_damages[i].failure = shard_failure(bulk, (uint32_t)i, index->shards.sizes[i]);
        /* A shard without a map is not verified. The manifest may claim any size for it, so no
         * memory is allocated for the map unless the file really has this size. */
        if (ret_damages[i].failure)
            continue;
        check.maps[i] = calloc(length, sizeof(block_bits));
        if (!check.maps[i])
            return error_set(error, "out-of-memory", ENOMEM, "A shard is too large to check");
    }
    r = parallel_run(threads, check_slices, &check, error);
    if (r < 0)
        return r;
    for (size_t i = 0; i < index->shards.count; i++)
        check_unused(&check, (uint32_t)i);
    progress_update(progress, check.total, check.total);
    return 0;
}

char *bulk_damage_describe(const struct bulk_damage *damage)
{
    CLEANUP(free_ptr) char *first = NULL;

    if (damage->extents == 0)
        return damage->stray_bytes
                   ? text_format("has %" PRIu64 " bytes in blocks that must be zero",
                                 damage->stray_bytes)
                   : NULL;
    first = extent_describe(&damage->first);
    if (damage->extents == 1)
        return text_format("does not match its checksum: %s", first);
    return text_format("does not match its checksum: %s, and %" PRIu64 " more", first,
                       damage->extents - 1);
}
