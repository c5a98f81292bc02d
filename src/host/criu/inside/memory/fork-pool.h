/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restores pages that processes share since a fork(2) (base/protocol/forked-pages.h).
 *
 * Only a fork makes processes share private pages, so the contents must exist before CRIU creates
 * any process. CRIU would read them with one thread, and compare them in each child. Instead:
 *
 * 1. CRIU maps an empty pool. The restore fills it from outside, with all processors.
 * 2. CRIU forks the processes, and each of them inherits the pool.
 * 3. Each process prepares its private mappings at temporary addresses, with the pages from CRIU's
 *    images, and forks its own children.
 * 4. Then nobody inherits from it any more. It drops the pages of the pool that are not its own,
 *    adds those from CRIU's images, and moves this part of the pool over the prepared mapping.
 * 5. CRIU's restorer moves the mapping to its address, and unmaps the rest of the pool.
 *
 * CRIU does not say where it prepares a mapping. But it passes the offset from its images to
 * mmap(2), which ignores it for anonymous memory. So the images have the address of these mappings
 * as their offset (host/criu/images/forked-pages.h).
 */
#pragma once

#include <stdint.h>

/* Name of a file among the images: a row of struct pool_step. */
#define POOL_STEPS_FILE "fork-pool-steps"
/* A struct pool_status in CRIU's work directory, because the images may be read-only. */
#define POOL_STATUS_FILE "fork-pool-status"

enum { POOL_ALIGNMENT = 2 << 20 }; /* of the pool's address: the size of a huge page */

enum pool_action {
    POOL_SLOT,    /* maps a part of the pool; `process` is 0 */
    POOL_MAPPING, /* a mapping of the process; the next two actions belong to it, in this order */
    POOL_KEEP,    /* pages that it gets from the pool, in ascending order */
    POOL_ADD,     /* pages that it gets from CRIU's images, in ascending order */
};

/* Steps are sorted by process. */
struct pool_step {
    uint32_t process; /* id in its own pid namespace */
    uint32_t action;  /* enum pool_action */
    /* Flags of mmap(2) for a slot. A mapping has those of its slot, or 0 if it needs others: then
     * its pages are copied, and no longer shared. */
    uint32_t flags;
    uint32_t set;        /* of a slot or a mapping */
    uint64_t start, end; /* addresses in the saved process */
    uint64_t offset;     /* of a slot or a mapping: where `start` is in the pool */
};

/* CRIU and its processes write this. */
struct pool_status {
    uint64_t address;  /* of the pool in CRIU; 0: it is not mapped */
    int32_t error;     /* why not, as an errno */
    uint32_t mappings; /* how many have got their pages */
};

/* Maps the pool, if there are steps. Call it before CRIU works. `images`: the directory of the
 * images; `work`: the work directory. */
void fork_pool_begin(int images, int work);
