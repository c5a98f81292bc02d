/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Divides the files of a snapshot into ranges, without any I/O. It can start with shards that
 * still grow. If it gets only the manifest, the same files always give the same ranges in the same
 * order.
 *
 * Codes: "out-of-memory".
 */
#pragma once

#include "data/format/manifest.h"
#include "data/pack/write/chunker.h"

struct range_queue;

struct range_queue *range_queue_new(void);

/* Adds what was appended to the shards of a stream, which must outlive the queue. */
int range_queue_follow(struct range_queue *queue, struct shard_stream *stream, struct error *error);
/* Adds all the rest, after the last range_queue_follow(). "snapshot-extents": the manifest does not
 * have the shards of the stream. */
int range_queue_complete(struct range_queue *queue, const struct manifest *manifest,
                         struct error *error);

/* Returns the next range, without its chunk size. Those of a file come in order. False: there are
 * too few bytes for one, or none after range_queue_complete(). */
bool range_queue_next(struct range_queue *queue, struct input_range *ret_range);

/* Returns the bytes that are known and in no range yet. */
uint64_t range_queue_bytes(const struct range_queue *queue);

/* Whether the ranges so far cover all files of the manifest. */
bool range_queue_is_exhausted(const struct range_queue *queue);

/* Also frees the inputs of its ranges. `queue` may be NULL. */
void range_queue_free(struct range_queue *queue);
