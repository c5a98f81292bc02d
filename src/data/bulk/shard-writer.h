/* SPDX-License-Identifier: Apache-2.0 */
/* Appends data to a shard, in the way that is fastest on its file system. For one thread. */
#pragma once

#include "data/bulk/shard-window.h"

struct shard_writer {
    int fd;          /* borrowed */
    uint64_t offset; /* of the next data */
    struct shard_window window;
    bool measures; /* set by the caller: find out `speed` */
    double speed;  /* bytes per second that reach the storage; 0: not known yet */
    uint64_t measured_bytes, measured_usec;
};

/* Continues after the data that the shard has. `threads`: how many threads write to shards at the
 * same time. Returns 0 or a negative errno. */
int shard_writer_init(struct shard_writer *writer, int fd, unsigned threads);

/* Returns memory for the next `size` bytes from which shard_writer_append() needn't copy them, or
 * NULL. */
void *shard_writer_buffer(struct shard_writer *writer, size_t size);

/* Appends whole blocks of EXTENT_ALIGNMENT bytes. Returns 0 or a negative errno. */
int shard_writer_append(struct shard_writer *writer, const void *data, size_t length);

void shard_writer_done(struct shard_writer *writer);
