/* SPDX-License-Identifier: Apache-2.0 */
/* Mappings whose pages Stasis may save itself, beside CRIU's images. Private to src/host/memory. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "base/proc/maps.h"

enum { CANDIDATE_MINIMUM = 1 << 20 }; /* smaller mappings aren't worth the effort */

struct memory_process;

struct candidate {
    size_t process; /* index into the array of processes */
    uint64_t start, end;
    bool writable;
    /* Other processes may have some of its pages, too: since a fork(2), or because the kernel has
     * merged equal ones. Reading these like its own would end that (host/memory/save.c). */
    bool shared;
};

/* Any mapping of shared anonymous memory, of a memfd or of a segment of System V. */
struct shmem_candidate {
    size_t process;
    struct mapping mapping; /* without its name */
};

struct candidates {
    struct candidate *list; /* ordered by process, then by start */
    size_t count;
    struct shmem_candidate *shmem; /* ordered by inode, then by offset */
    size_t shmem_count;
};

/* Finds the candidates of `count` stopped processes. The caller frees the result with
 * candidates_done(). Errors: "process-unreadable", "process-gone", "out-of-memory". */
int candidates_find(const struct memory_process *processes, size_t count,
                    struct candidates *ret_candidates, struct error *error);

void candidates_done(struct candidates *candidates);
