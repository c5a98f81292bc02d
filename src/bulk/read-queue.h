/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a list of extents for one thread. While the thread works on one extent, the disk reads the
 * next ones (io_uring(7)). Many containers and some machines forbid io_uring. There each read
 * blocks, and more threads keep the disk busy instead.
 */
#pragma once

#include "bulk/bulk.h"

struct read_queue;

/* Returns how many threads, each with a queue, should read this bulk data. */
unsigned read_queue_threads(const struct bulk *bulk);

/* Uses 8 MiB of memory, and as much as the largest extent has. "out-of-memory". */
int read_queue_new(const struct bulk *bulk, struct read_queue **ret_queue, struct error *error);

/* Sets the list, which is borrowed. All extents of the previous list must have been read. */
void read_queue_set(struct read_queue *queue, const struct extent *extents, size_t count);

/* Returns the verified memory of the next extent, which is valid until the next call; NULL if it is
 * zero. Codes as for bulk_read_extent(); after an error, the queue can only be freed. */
int read_queue_next(struct read_queue *queue, const void **ret_data, struct error *error);

/* `queue` may be NULL. */
void read_queue_free(struct read_queue *queue);

DEFINE_CLEANUP(free_read_queue, struct read_queue *, read_queue_free)
