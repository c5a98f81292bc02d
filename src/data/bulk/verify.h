/* SPDX-License-Identifier: Apache-2.0 */
/* Verifies all data in the shards of a snapshot. */
#pragma once

#include "base/basic/error.h"
#include "data/bulk/bulk.h"
#include "data/copy/progress.h"

/* The damage of a shard. All fields are zero if it is intact. */
struct bulk_damage {
    uint64_t extents;     /* number of extents that do not match their checksum */
    struct extent first;  /* the first of them, in the order of the index */
    uint64_t stray_bytes; /* length of the blocks that belong to no extent but are not zero */
    int failure;          /* errno if the shard can't be read */
};

/* Verifies all shards and sets `ret_damages`, an array with an element for each shard. Returns 0
 * also if shards are damaged. With more than one thread the caller must be a leaf
 * (base/basic/leaf.h). `progress` counts the bytes of all shards. "interrupted", "out-of-memory",
 * and the codes of data/format/extents.h. */
int bulk_verify(const struct bulk *bulk, unsigned threads, const struct progress *progress,
                struct bulk_damage *ret_damages, struct error *error);

/* Formats the damage: "does not match its checksum: memory of process 7 from 0x1000 to 0x3000, and
 * 2 more". Returns NULL for an intact shard. The caller frees the text. */
char *bulk_damage_describe(const struct bulk_damage *damage);
