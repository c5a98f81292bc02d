/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the contents of shared anonymous memory and of memfds. Private to src/host/memory. */
#pragma once

#include "host/memory/candidates.h"

/* Pages with contents, and a process that has mapped them for writing. */
struct shmem_run {
    size_t process;      /* index into the array of processes */
    uint64_t start, end; /* addresses in this process */
    uint64_t inode;      /* of the object */
    uint64_t offset;     /* of `start` in the object */
};

struct shmem_runs {
    struct shmem_run *list;
    size_t count;
};

/* Appends the runs of all objects in `candidates`. No page is in two runs, however many processes
 * have mapped it. Objects that this process may not open are left to CRIU. The caller frees `runs`
 * with shmem_runs_done(), also after an error: "out-of-memory". */
int shmem_find_runs(const struct memory_process *processes, const struct candidates *candidates,
                    struct shmem_runs *runs, struct error *error);

void shmem_runs_done(struct shmem_runs *runs);
