/* SPDX-License-Identifier: Apache-2.0 */
/* The disk of a cloud's node is often slower than its link. A restore then leaves the cache aside.
 */
#include <sys/param.h>

#include "data/blob/file.h"
#include "data/pack/read/private.h"
#include "data/remote/speed.h"

enum {
    PACKS_SAMPLED = 16,
    BYTES_MINIMUM = 32 << 20, /* any disk reads fewer soon enough */
};

/* Returns how many bytes of a pack the cache has, if these are not in the page cache. */
static uint64_t count_cold_bytes(const struct cache_entry *entry)
{
    const struct range_set *present = &entry->present;
    const struct byte_range *middle;
    uint64_t bytes = 0;

    if (present->count == 0)
        return 0;
    for (size_t i = 0; i < present->count; i++)
        bytes += present->ranges[i].end - present->ranges[i].start;
    middle = &present->ranges[present->count / 2];
    return file_page_is_cached(entry->fd, (middle->start + middle->end) / 2) ? 0 : bytes;
}

static void measure_cache(const struct pack_set *set, struct speed_contest *contest)
{
    const struct snapshot_objects *objects = set->objects;
    const size_t count = MIN(objects->pack_count, PACKS_SAMPLED);
    struct cache_entry entries[PACKS_SAMPLED];
    struct read_sample sample = {0};
    size_t cold = 0;
    bool is_complete = false;

    for (size_t i = 0; i < count; i++) {
        uint64_t bytes;

        if (cache_entry_find(set->base.cache, &objects->packs[i * objects->pack_count / count],
                             &entries[cold]) < 0)
            continue;
        bytes = count_cold_bytes(&entries[cold]);
        contest->bytes += bytes * objects->pack_count / count;
        if (bytes > 0)
            cold++;
        else
            cache_entry_close(&entries[cold]);
    }
    for (size_t i = 0; i < cold; i++) {
        const struct byte_range first = entries[i].present.ranges[0];

        if (!is_complete && contest->bytes >= BYTES_MINIMUM)
            is_complete = read_sample_add(&sample, entries[i].fd, first.start, first.end);
        cache_entry_close(&entries[i]);
    }
    contest->local = read_sample_rate(&sample);
}

/* A store that fails is not faster. */
bool pack_set_prefers_store(const struct pack_set *set)
{
    struct speed_contest contest = {0};

    measure_cache(set, &contest);
    return speed_contest_is_open(&contest) &&
           speed_contest_run(&contest, set->transfer, set->objects->packs, set->objects->pack_count,
                             NULL) == 0 &&
           speed_contest_favours_store(&contest);
}
