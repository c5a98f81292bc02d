/* SPDX-License-Identifier: Apache-2.0 */
/* Plans how CRIU restores pages that processes share since a fork
 * (host/criu/inside/memory/fork-pool.h).
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "host/criu/inside/memory/fork-pool.h"

struct fork_pool {
    struct pool_step *slots; /* ordered by set, then by start; NULL: no pages are shared */
    size_t slot_count;
    size_t mapping_count; /* mappings that get pages from the pool */
};

/* Reads FORKED_PAGES_FILE in `directory`, if it exists, writes the steps for CRIU, and adapts the
 * images to them. Mappings must not be changed afterwards. The caller frees the result with
 * fork_pool_done(). "criu-images", "out-of-memory", "disk-full", "system". */
int criu_images_plan_fork_pool(int directory, struct fork_pool *ret_pool, struct error *error);

/* Reads where CRIU has mapped the pool. Call it at CRIU_STOP_PREPARED. `work`: CRIU's work
 * directory. "out-of-memory", "criu-protocol". */
int fork_pool_find(int work, uint64_t *ret_address, struct error *error);

/* Checks that all mappings have got their pages. Call it at CRIU_STOP_RESTORED. "criu-protocol". */
int fork_pool_check(const struct fork_pool *pool, int work, struct error *error);

void fork_pool_done(struct fork_pool *pool);
