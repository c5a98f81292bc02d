/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fills the cache only as fast as that costs no time. The page cache takes the first bytes at once.
 * But the kernel slows a writer down to the speed of the disk when too much is dirty. And once it
 * writes a lot, everything that needs the journal of the file system waits behind that: new
 * entries, and the records of the operation.
 *
 * So an operation keeps the dirty bytes below the amount at which the kernel begins. From half of
 * that on, it gives them to the disk itself whenever that has little to do. Beyond the amount, the
 * cache takes bytes only at those moments.
 *
 * A prefetch that spares the disk leaves nothing out. It gives all bytes to the disk at once, and
 * claims no more while half of the amount is on its way there.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "data/cache/private.h"

enum {
    THRESHOLD_SHARE = 4, /* the kernel begins to write at half of its threshold */
    MEMORY_SHARE = 16,   /* in a control group, at a tenth of its memory */
    QUEUE_SHARE = 64,    /* of the dirty bytes: the disk has little to do with less than this */
    QUEUE_MINIMUM = 1 << 20,
    SAMPLE_USEC = 10000,
    TEXT_MAXIMUM = 64 << 10,
};

/* Of the whole machine, in bytes. */
struct dirty_memory {
    uint64_t usec; /* when it was read */
    uint64_t dirty, writing, threshold;
};

static uint64_t find_page_count(const char *text, const char *name)
{
    const char *line = text ? strstr(text, name) : NULL;

    return line ? strtoull(line + strlen(name), NULL, 10) * (uint64_t)sysconf(_SC_PAGESIZE) : 0;
}

/* Without /proc, nothing is dirty. */
static struct dirty_memory *sample_dirty_memory(void)
{
    static _Thread_local struct dirty_memory sample;
    CLEANUP(free_ptr) char *text = NULL;

    if (sample.usec && clock_now_usec() < sample.usec + SAMPLE_USEC)
        return &sample;
    (void)file_read(AT_FDCWD, "/proc/vmstat", TEXT_MAXIMUM, &text, NULL);
    sample = (struct dirty_memory){.usec = clock_now_usec(),
                                   .dirty = find_page_count(text, "\nnr_dirty "),
                                   .writing = find_page_count(text, "\nnr_writeback "),
                                   .threshold = find_page_count(text, "\nnr_dirty_threshold ")};
    return &sample;
}

/* A device may have a lower threshold than the machine (Linux 6.2). */
static uint64_t read_device_threshold(int folder)
{
    CLEANUP(free_ptr) char *path = NULL, *text = NULL;
    struct stat st;

    if (fstat(folder, &st) < 0)
        return UINT64_MAX;
    path = text_format("/sys/class/bdi/%u:%u/max_bytes", major(st.st_dev), minor(st.st_dev));
    return file_read(AT_FDCWD, path, TEXT_MAXIMUM, &text, NULL) < 0 ? UINT64_MAX
                                                                    : strtoull(text, NULL, 10);
}

static uint64_t choose_dirty_limit(const struct cache *cache)
{
    struct cache_status *status = cache->status;

    if (status->dirty_limit == 0) {
        const uint64_t machine = sample_dirty_memory()->threshold;
        const uint64_t device = read_device_threshold(cache->folder), memory = memory_usable();

        status->dirty_limit = MIN(MIN(machine ? machine : UINT64_MAX, device) / THRESHOLD_SHARE,
                                  memory / MEMORY_SHARE) +
                              1;
    }
    return status->dirty_limit;
}

static bool disk_has_time(const struct cache *cache)
{
    const uint64_t queue = MAX(choose_dirty_limit(cache) / QUEUE_SHARE, QUEUE_MINIMUM);

    return sample_dirty_memory()->writing < queue;
}

static bool is_unpaced(const struct cache *cache)
{
    return !cache->directory || cache->accepts_slowness;
}

/* Returns how many of the bytes that this operation has written may not be on the disk yet. */
static uint64_t count_pending_bytes(const struct cache *cache)
{
    const struct dirty_memory *sample = sample_dirty_memory();
    const uint64_t written = cache->status->written;

    return MIN(written, sample->dirty + sample->writing);
}

/* What others have written counts only if the kernel slows all writers down for it. */
static bool has_room_in_memory(const struct cache *cache, uint64_t length)
{
    const struct dirty_memory *sample = sample_dirty_memory();

    return sample->dirty + sample->writing <= sample->threshold - sample->threshold / 4 &&
           count_pending_bytes(cache) + cache->status->reserved + length <=
               choose_dirty_limit(cache);
}

bool cache_pace_allows(struct cache *cache, uint64_t length)
{
    if (is_unpaced(cache) || has_room_in_memory(cache, length) || disk_has_time(cache))
        return true;
    cache_miss_pack(cache);
    return false;
}

bool cache_pace_reserve(struct cache *cache, uint64_t length)
{
    if (!is_unpaced(cache) && !has_room_in_memory(cache, length))
        return false;
    cache->status->reserved += length;
    return true;
}

bool cache_pace_defers(const struct cache *cache, uint64_t length)
{
    const uint64_t reserved = cache->status->reserved;

    return cache->spares_disk && (reserved > 0 || !disk_has_time(cache)) &&
           sample_dirty_memory()->writing + reserved + length > choose_dirty_limit(cache) / 2;
}

void cache_pace_unreserve(struct cache *cache, uint64_t length)
{
    cache->status->reserved -= length;
}

/* The whole file, because the disk may have been busy after earlier writes to it. */
void cache_pace_record(struct cache *cache, int fd, uint64_t length)
{
    if (!cache->directory)
        return;
    cache->status->written += length;
    if (!cache->spares_disk &&
        (count_pending_bytes(cache) < choose_dirty_limit(cache) / 2 || !disk_has_time(cache))) {
        sample_dirty_memory()->dirty += length;
        return;
    }
    (void)sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    sample_dirty_memory()->usec = 0;
}
