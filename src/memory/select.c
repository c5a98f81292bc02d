/* SPDX-License-Identifier: Apache-2.0 */
#include "memory/select.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "basic/array.h"
#include "basic/cleanup.h"
#include "basic/file.h"
#include "memory/candidates.h"
#include "memory/shared.h"
#include "memory/shmem.h"
#include "proc/pagemap.h"
#include "protocol/bulk-memory.h"

enum {
    RUN_MINIMUM = 64 << 10,
    HUGE_PAGE = 2 << 20,
};

static int select_range(const struct memory_range *range, struct memory_selection *selection)
{
    if (ARRAY_GROW(selection->ranges, selection->count) < 0)
        return -ENOMEM;
    selection->ranges[selection->count++] = *range;
    selection->bytes += range->length;
    return 0;
}

/* Splits a run at the first boundary of a huge page. A restore then fills the aligned part in whole
 * huge pages. */
static int select_run(struct memory_range run, struct memory_selection *selection,
                      struct error *error)
{
    struct memory_range head = run;
    int r = 0;

    if (run.length < RUN_MINIMUM)
        return 0;
    head.length = (HUGE_PAGE - run.start % HUGE_PAGE) % HUGE_PAGE;
    if (head.length > 0 && head.length < run.length) {
        r = select_range(&head, selection);
        run.start += head.length;
        run.offset += run.inode ? head.length : 0;
        run.length -= head.length;
    }
    if (r == 0)
        r = select_range(&run, selection);
    return r < 0 ? error_set(error, "out-of-memory", r, "Too many pieces of memory") : 0;
}

static int select_pages(const struct memory_process *process, int pagemap,
                        const struct candidate *candidate, struct memory_selection *selection,
                        struct error *error)
{
    CLEANUP(page_runs_done) struct page_runs runs = PAGE_RUNS_INIT;
    int r = pagemap_read_runs(pagemap, candidate->start, candidate->end, candidate->shared, &runs,
                              error);

    for (size_t i = 0; r == 0 && i < runs.count; i++) {
        const struct memory_range run = {.pid = process->pid,
                                         .inner = process->inner,
                                         .start = runs.runs[i].start,
                                         .length = runs.runs[i].end - runs.runs[i].start};

        r = select_run(run, selection, error);
    }
    return r;
}

static int select_exclusive(const struct memory_process *processes,
                            const struct candidates *candidates, struct memory_selection *selection,
                            struct error *error)
{
    CLEANUP(close_fd) int pagemap = -1;
    size_t opened = SIZE_MAX;
    int r = 0;

    for (size_t i = 0; r == 0 && i < candidates->count; i++) {
        const struct candidate *candidate = &candidates->list[i];
        const struct memory_process *process = &processes[candidate->process];

        if (!candidate->writable) /* a restore could not fill it from outside */
            continue;
        if (opened != candidate->process) {
            close_fd(&pagemap);
            r = pagemap_open(process->pid, &pagemap, error);
            opened = candidate->process;
        }
        if (r == 0)
            r = select_pages(process, pagemap, candidate, selection, error);
    }
    return r;
}

static int select_shmem(const struct memory_process *processes, const struct candidates *candidates,
                        struct memory_selection *selection, struct error *error)
{
    CLEANUP(shmem_runs_done) struct shmem_runs runs = {0};
    int r = shmem_find_runs(processes, candidates, &runs, error);

    for (size_t i = 0; r == 0 && i < runs.count; i++) {
        const struct shmem_run *found = &runs.list[i];
        const struct memory_range run = {.pid = processes[found->process].pid,
                                         .inner = processes[found->process].inner,
                                         .start = found->start,
                                         .length = found->end - found->start,
                                         .inode = found->inode,
                                         .offset = found->offset};

        r = select_run(run, selection, error);
    }
    return r;
}

int memory_select(const struct memory_process *processes, size_t count,
                  struct memory_selection *ret_selection, struct error *error)
{
    CLEANUP(candidates_done) struct candidates candidates = {0};
    CLEANUP(memory_selection_done) struct memory_selection selection = MEMORY_SELECTION_INIT;
    int r = candidates_find(processes, count, &candidates, error);

    if (r < 0)
        return r;
    r = select_exclusive(processes, &candidates, &selection, error);
    if (r < 0)
        return r;
    r = select_shmem(processes, &candidates, &selection, error);
    if (r < 0)
        return r;
    r = select_shared(processes, count, &candidates, &selection, error);
    if (r < 0)
        return r;
    if (selection.bytes + selection.shared_bytes < MEMORY_SELECTION_MINIMUM)
        memory_selection_done(&selection);
    *ret_selection = selection;
    selection = MEMORY_SELECTION_INIT;
    return 0;
}

static int compare_records(const void *a, const void *b)
{
    const struct bulk_memory_record *x = a, *y = b;

    if (x->owner != y->owner)
        return x->owner < y->owner ? -1 : 1;
    return x->start == y->start ? 0 : x->start < y->start ? -1 : 1;
}

int memory_selection_announce(const struct memory_selection *selection, int images,
                              struct error *error)
{
    CLEANUP(free_ptr)
    struct bulk_memory_record *records =
        calloc(selection->count + selection->shared_count + 1, sizeof *records);
    CLEANUP(close_fd)
    int fd = openat(images, BULK_MEMORY_FILE, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    size_t count = 0;
    int r = fd < 0 ? -errno : records ? 0 : -ENOMEM;

    for (size_t i = 0; r == 0 && i < selection->count; i++) {
        const struct memory_range *range = &selection->ranges[i];
        uint64_t owner = range->inode ? BULK_MEMORY_SHMEM | range->inode : (uint64_t)range->inner;
        uint64_t start = range->inode ? range->offset : range->start;

        records[count++] = (struct bulk_memory_record){
            .owner = owner, .start = start, .end = start + range->length};
    }
    for (size_t i = 0; r == 0 && i < selection->shared_count; i++) {
        const struct criu_shared_memory *shared = &selection->shared[i];

        records[count++] = (struct bulk_memory_record){
            .owner = (uint64_t)shared->process, .start = shared->start, .end = shared->end};
    }
    if (r == 0) {
        qsort(records, count, sizeof *records, compare_records);
        r = file_write_all(fd, records, count * sizeof *records);
    }
    return r < 0 ? error_set(error, "snapshot-write", r,
                             "Can't write the list of memory that CRIU leaves out")
                 : 0;
}

void memory_selection_done(struct memory_selection *selection)
{
    free(selection->ranges);
    free(selection->shared);
    *selection = MEMORY_SELECTION_INIT;
}
