/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Divides the files of a snapshot into ranges, without any I/O. It can start with shards that
 * still grow. If it gets only the manifest and the extents, the same files always give the same
 * ranges in the same order.
 *
 * Codes: "out-of-memory".
 */
#pragma once

#include "data/format/manifest.h"
#include "data/pack/write/chunker.h"
#include "data/pack/write/journal.h"

struct range_queue;

struct range_queue *range_queue_new(void);

/* Adds an extent that was appended to its shard. */
int range_queue_follow(struct range_queue *queue, const struct stored_extent *extent,
                       struct error *error);

/* Adds all the rest. If the extents of a shard differ from those that were followed, its input
 * becomes stale, and the shard is queued again as a new one. */
int range_queue_complete(struct range_queue *queue, const struct manifest *manifest,
                         const struct extent_index *index, struct error *error);

/* Returns the next range, without its chunk size. Those of a file come in order. False: there are
 * too few bytes for one, or none after range_queue_complete(). */
bool range_queue_next(struct range_queue *queue, struct input_range *ret_range);

/* Returns the bytes that are known and in no range yet. */
uint64_t range_queue_bytes(const struct range_queue *queue);

/* Whether the ranges so far cover all files of the manifest. */
bool range_queue_is_exhausted(const struct range_queue *queue);

/* Also frees the inputs of its ranges. `queue` may be NULL. */
void range_queue_free(struct range_queue *queue);
