/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pages that processes share since a fork(2). Private to src/host/memory.
 *
 * A restore keeps that sharing only in anonymous mappings of at least 1 MiB that are not
 * executable, and only with CAP_SYS_ADMIN. Each mapping shares pages with one group of processes.
 * Its other pages, locked memory and pages in swap are restored once for each process.
 */
#pragma once

#include "base/proc/pagemap.h"
#include "base/protocol/forked-pages.h"
#include "host/memory/candidates.h"

/* The shared pages of one mapping. They are read from its process, and stored once for all. */
struct page_set {
    const struct candidate *source;
    struct page_runs pages;
    size_t users; /* mappings that have pages of the set, besides the source */
};

struct forked_pages {
    struct page_set *sets; /* set N has the index N - 1; sets without users are not stored */
    size_t set_count;
    struct forked_run *runs; /* ordered by process, then by start */
    size_t run_count;
};

/* Finds the pages that candidates of stopped processes share. The caller frees the result with
 * forked_pages_done(). Errors: "process-unreadable", "process-gone", "out-of-memory". */
int forked_pages_find(const struct memory_process *processes, const struct candidates *candidates,
                      struct forked_pages *ret_forked, struct error *error);

void forked_pages_done(struct forked_pages *forked);
