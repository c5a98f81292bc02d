/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies the memory that was saved beside CRIU's images into the restored processes, before any of
 * them runs. A leaf process with several threads does the work, and compares each extent with its
 * checksum before it writes it.
 */
#pragma once

#include "data/bulk/bulk.h"
#include "data/copy/progress.h"
#include "host/criu/images/forked-pages.h"
#include "host/memory/select.h"

struct memory_load {
    const struct bulk *bulk;
    int images; /* directory of CRIU's images: they say which memory a process has */
    const struct memory_process *processes; /* the restored processes */
    size_t count;
    /* The machine's setting for huge pages may change meanwhile (host/gpu/driver/huge-pages.h). */
    bool may_enable_huge_pages;
    /* With a pool, the pages that processes share since a fork are loaded instead of all others.
     * The only process is CRIU then, which has the pool at this address. */
    const struct fork_pool *pool;
    uint64_t pool_address;
};

/* Returns when all memory is in place. Errors: "snapshot-damaged", "snapshot-read",
 * "snapshot-extents" (the index names memory that no restored process has), "memory-refused" (the
 * kernel rejected a write), "process-gone", "interrupted", "out-of-memory". */
int memory_load(const struct memory_load *load, const struct progress *progress,
                struct error *error);
