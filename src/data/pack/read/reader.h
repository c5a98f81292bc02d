/* SPDX-License-Identifier: Apache-2.0 */
/* The files of a snapshot in format 3, as blobs: read from the cache or the store, and verified.
 * data/pack/write/packer.h explains chunks, packs and the table. */
#pragma once

#include "data/blob/blob.h"
#include "data/cache/cache.h"
#include "data/cache/ranges.h"
#include "data/format/artifact.h"
#include "data/remote/transfer.h"

struct data_key;

/* Sends no request yet. The set also has manifest.json and manifest.sum, which need no table of
 * chunks. `cache` is used after blobs_prepare(), and may be NULL. `key` is NULL unless the
 * snapshot is encrypted. The arguments must outlive the set. */
struct blobs *blobs_of_packs(struct transfer *transfer, struct cache *cache,
                             const struct snapshot_objects *objects, const struct data_key *key);

/* Takes prepared blobs_of_packs() with a cache. Returns a pack of which the cache may lack bytes
 * that the snapshot uses, or NULL. */
const struct object *packs_find_uncached(const struct blobs *blobs);

/* The bytes that the chunks of a snapshot use in each of its packs. */
struct used_ranges {
    struct range_set *packs;
    size_t count;
};

/* Takes prepared blobs_of_packs(). Gaps of up to `gap` bytes count as used. Returns 0 or -ENOMEM.
 * `used` needs used_ranges_done() also after an error. */
int used_ranges_find(const struct blobs *blobs, uint64_t gap, struct used_ranges *used);
void used_ranges_done(struct used_ranges *used);
