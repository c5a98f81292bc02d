/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The journal of a capture: the threads that write shards announce each extent that is complete,
 * and the packer reads that in its own process. It is shared memory without a lock, so a writer
 * never waits for the reader. It is only a hint. Other extents are packed at the end.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "data/format/extents.h"

struct journal;

/* The blocks of an extent in its shard. */
struct stored_extent {
    uint64_t offset;
    uint64_t mark; /* a part of its checksum */
    uint32_t length;
    uint16_t shard;
};

/* `extent` is valid, and not zero. */
struct stored_extent stored_extent_of(const struct extent *extent);

/* The journal is shared with processes that start later. NULL: memory is exhausted. */
struct journal *journal_new(void);

/* Does nothing if `journal` is NULL or full. */
void journal_add(struct journal *journal, const struct stored_extent *extent);

/* Returns the entry with this number, or NULL if it is not added yet. The entries of one thread are
 * in its order. */
const struct stored_extent *journal_at(const struct journal *journal, size_t number);

/* `journal` may be NULL. */
void journal_free(struct journal *journal);
