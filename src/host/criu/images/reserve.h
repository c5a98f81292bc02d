/* SPDX-License-Identifier: Apache-2.0 */
/* Moves unused reservations of address space out of the images (host/criu/inside/memory/reserve.h
 * says why). */
#pragma once

#include <stdint.h>

#include "base/basic/error.h"

/* A set of memory blocks of 1 GiB, with a bit for each. Reservations are split at the borders of
 * blocks. So processes that have forked from each other still have equal pieces, and CRIU restores
 * their pages as shared. */
enum { MEMORY_BLOCKS = 1 << 17 };

struct memory_blocks {
    uint64_t used[MEMORY_BLOCKS / 64];
};

/* Adds the blocks that contain a range of addresses. */
void memory_blocks_mark(struct memory_blocks *blocks, uint64_t start, uint64_t end);

/* Removes unused reservations from the images in `directory` and writes them to a file beside them.
 * `blocks`: memory of the processes with contents that are not in CRIU's images. The contents of
 * the images are added to it. "criu-images", "disk-full", "system". */
int criu_images_reserve(int directory, struct memory_blocks *blocks, struct error *error);
