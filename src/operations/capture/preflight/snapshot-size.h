/* SPDX-License-Identifier: Apache-2.0 */
/* Estimates how large the snapshot of a tree will be. Private to this folder. */
#pragma once

#include "operations/capture/preflight/inspection.h"

struct snapshot_size { /* bytes */
    uint64_t memory;   /* of the processes; a restored copy needs as much again */
    uint64_t files;    /* deleted and temporary files, and files of a container */
    uint64_t bulk;     /* of `memory`, after snapshot_size_refine() */
};

/* Returns all of it and `more` bytes, or UINT64_MAX if the sum is greater. */
uint64_t snapshot_size_sum(const struct snapshot_size *size, uint64_t more);

/* Adds up what the kernel counts. Pages that are saved once for several processes, or not at all,
 * are included, so the snapshot can be much smaller. */
void snapshot_size_estimate(const struct inspection *inspection, struct snapshot_size *ret_size);

/* Subtracts pages that processes share since a fork(2) and that are saved once, and pages without
 * contents. This reads the page tables of the tree, which takes a second for each 100 GB. Returns
 * false if that is not possible; then `size` is unchanged. */
bool snapshot_size_refine(const struct inspection *inspection, struct snapshot_size *size);
