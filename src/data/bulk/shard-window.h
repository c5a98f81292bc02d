/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Huge pages for the next part of a shard on a tmpfs. With small pages, allocating memory takes
 * longer than copying to it. The part is mapped, so that data can be read into the file directly.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "data/copy/collapse.h"

struct shard_window {
    int fd; /* of the shard; borrowed */
    char *reserved, *memory;
    uint64_t offset, size; /* the mapped part of the file; size 0: nothing is mapped */
    uint64_t next_size;
    struct collapse_pace pace;
    bool unavailable;
};

/* `threads`: how many threads write to shards at the same time. */
void shard_window_init(struct shard_window *window, int fd, unsigned threads);

/* Returns the memory of `size` bytes of the file from `offset` on, which is where its data ends or
 * before that. It is valid until bytes behind the window are requested. NULL: the file has no huge
 * pages, or not enough space for them, so pwrite(2) must be used. */
void *shard_window_at(struct shard_window *window, uint64_t offset, size_t size);

/* Releases the memory and cuts off what the file has after `end`. */
void shard_window_done(struct shard_window *window, uint64_t end);
