/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shards on their way from the threads that save a source to the packer, which has a process of its
 * own. They pass through blocks of shared memory that are used again and again. So a checkpoint to
 * an object store needs no room for its snapshot, and the files of its shards are only holes.
 *
 * A writer waits while the packer has enough of its shard to do. Only for a source that continues
 * does it pay to be further ahead. Its writers also take more memory, and after that the file of
 * their shard, if the disk is faster than the store. Where memory is scarce, even the bytes that
 * the packer needs to go on pass through the file.
 *
 * There is no lock, so any of the processes may be killed at any time.
 */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"

struct shard_stream;

struct stream_limits {
    uint64_t lead;    /* bytes of each shard that may wait for the packer in any case */
    uint64_t memory;  /* for more than that, in all shards together */
    uint64_t maximum; /* of all memory, with that of the leads */
    bool spills;      /* the files may take more than the leads */
};

/* The stream is shared with processes that start later. NULL: memory is exhausted. */
struct shard_stream *shard_stream_new(const struct stream_limits *limits);
/* Names a descriptor that becomes readable when the packer has failed or ended. It is borrowed, and
 * has to be open in the processes that write. */
void shard_stream_watch(struct shard_stream *stream, int packer);
/* `stream` may be NULL. */
void shard_stream_free(struct shard_stream *stream);

/* --- writing; each shard has one thread at a time --- */

/* Appends to a shard, whose file is `fd`. "helper-died": the packer is gone. "snapshot-write",
 * "disk-full". */
int shard_stream_append(struct shard_stream *stream, unsigned shard, int fd, const void *data,
                        size_t length, struct error *error);
/* Returns how many bytes were appended to a shard, and to all of them. */
uint64_t shard_stream_length(const struct shard_stream *stream, unsigned shard);
uint64_t shard_stream_bytes(const struct shard_stream *stream);
/* Returns a number that grows all the time while a writer waits for the packer. */
const atomic_uint_least64_t *shard_stream_waits(const struct shard_stream *stream);

/* --- reading, in the packer --- */

/* Returns the memory of some bytes that are not released, or NULL if they are not in one piece. */
const void *shard_stream_view(const struct shard_stream *stream, unsigned shard, uint64_t offset,
                              size_t length);
/* Whether the shard has all bytes between two offsets, and none of them is in its file. */
bool shard_stream_is_in_memory(const struct shard_stream *stream, unsigned shard, uint64_t from,
                               uint64_t to);
/* Copies bytes that are not released. `fd` is the file of the shard. Returns 0 or a negative errno.
 */
int shard_stream_read(const struct shard_stream *stream, unsigned shard, int fd, void *data,
                      size_t length, uint64_t offset);
/* The packer has begun to work on the bytes before `offset`, so they no longer count as waiting. */
void shard_stream_take(struct shard_stream *stream, unsigned shard, uint64_t offset);
/* The packer does not read the bytes before `offset` again. */
void shard_stream_release(struct shard_stream *stream, unsigned shard, uint64_t offset);
/* Returns the memory of released bytes to the system. For any thread, when nothing is written any
 * more. */
void shard_stream_trim(struct shard_stream *stream);
/* Changes `memory` of the limits to what the blocks have now, and `more`. It never grows beyond its
 * first value. */
void shard_stream_limit_growth(struct shard_stream *stream, uint64_t more);
