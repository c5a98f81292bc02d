/* SPDX-License-Identifier: Apache-2.0 */
#include "memory/shared.h"

#include <errno.h>
#include <stdlib.h>

#include "basic/array.h"
#include "basic/cleanup.h"
#include "proc/pagemap.h"

enum { RUN_MINIMUM = 16 << 10 /* each run costs an entry in the images and a step of CRIU */ };

/* State of select_shared(). Processes are named by their index in `processes`. */
struct sharing {
    const struct memory_process *processes;
    const struct candidates *candidates;
    struct memory_selection *selection;
    size_t *first;  /* index of the first selected range of each process; one more at the end */
    size_t *owners; /* the process whose images hold the shared pages: itself or an ancestor */
};

/* Returns the parent, or the process that the images of the parent refer to: CRIU doesn't follow a
 * reference to another reference. */
static size_t find_shared_page_owner(const struct sharing *sharing, size_t process)
{
    for (size_t i = 0; i < process; i++) {
        if (sharing->processes[i].pid == sharing->processes[process].parent)
            return sharing->owners[i];
    }
    return process;
}

/* Finds the first range from `run->start` on that was selected as the process's own. */
static void find_exclusive_range(const struct sharing *sharing, size_t process,
                                 const struct page_run *run, struct page_run *next)
{
    const struct memory_range *ranges = sharing->selection->ranges;
    size_t low = sharing->first[process], end = sharing->first[process + 1], high = end;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (ranges[middle].start + ranges[middle].length <= run->start)
            low = middle + 1;
        else
            high = middle;
    }
    if (low < end && ranges[low].start < next->start)
        *next = (struct page_run){ranges[low].start, ranges[low].start + ranges[low].length};
}

static int add_run(const struct sharing *sharing, size_t process, size_t owner, uint64_t start,
                   uint64_t end, struct error *error)
{
    struct memory_selection *selection = sharing->selection;

    if (end < start + RUN_MINIMUM)
        return 0;
    if (ARRAY_GROW(selection->shared, selection->shared_count) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Too many pieces of memory");
    selection->shared[selection->shared_count++] =
        (struct criu_shared_memory){.process = sharing->processes[process].inner,
                                    .owner = sharing->processes[owner].inner,
                                    .start = start,
                                    .end = end};
    selection->shared_bytes += end - start;
    return 0;
}

static int add_runs(const struct sharing *sharing, size_t process, size_t owner,
                    const struct page_runs *runs, struct error *error)
{
    int r = 0;

    for (size_t i = 0; r == 0 && i < runs->count; i++) {
        struct page_run left = runs->runs[i];

        while (r == 0 && left.start < left.end) {
            struct page_run own = {left.end, left.end};

            /* Two processes may both seem to own a page alone while the kernel migrates it, and
             * then it was selected for each of them. Such a range is in no CRIU image, so no
             * process can refer to it: it is cut out of the shared runs. */
            find_exclusive_range(sharing, process, &left, &own);
            find_exclusive_range(sharing, owner, &left, &own);
            r = add_run(sharing, process, owner, left.start, own.start, error);
            left.start = own.end;
        }
    }
    return r;
}

/* Finds the pages of a candidate that are also in candidates of the owner. */
static int find_common_pages(const struct sharing *sharing, const struct candidate *candidate,
                             size_t owner, const int pagemaps[2], struct page_runs *runs,
                             struct error *error)
{
    const struct candidate *other;
    uint64_t start = candidate->start;
    int r = 0;

    while (r == 0 &&
           (other = candidates_find_overlap(sharing->candidates, owner, start, candidate->end))) {
        r = pagemap_read_common(
            pagemaps[0], pagemaps[1], other->start > start ? other->start : start,
            other->end < candidate->end ? other->end : candidate->end, runs, error);
        start = other->end;
    }
    return r;
}

/* Handles the candidates of one process, which begin at index `first`. Sets `ret_next` to the first
 * candidate of the next process. */
static int share_process(const struct sharing *sharing, size_t first, size_t owner,
                         size_t *ret_next, struct error *error)
{
    const struct candidates *candidates = sharing->candidates;
    size_t process = candidates->list[first].process, i = first;
    CLEANUP(close_fd) int pagemap = -1, other = -1;
    int r = 0;

    for (; r == 0 && i < candidates->count && candidates->list[i].process == process; i++) {
        const struct candidate *candidate = &candidates->list[i];
        CLEANUP(page_runs_done) struct page_runs runs = PAGE_RUNS_INIT;

        if (owner == process || !candidate->shared)
            continue;
        if (pagemap < 0)
            r = pagemap_open(sharing->processes[process].pid, &pagemap, error);
        if (r == 0 && other < 0)
            r = pagemap_open(sharing->processes[owner].pid, &other, error);
        if (r == 0)
            r = find_common_pages(sharing, candidate, owner, (const int[]){pagemap, other}, &runs,
                                  error);
        if (r == 0)
            r = add_runs(sharing, process, owner, &runs, error);
    }
    *ret_next = i;
    return r;
}

/* Sets the index of the first range of each process. Ranges are in the order of the processes. */
static void index_ranges(const struct memory_process *processes, size_t count,
                         const struct memory_selection *selection, size_t *ret_first)
{
    size_t next = 0;

    for (size_t i = 0; i < count; i++) {
        ret_first[i] = next;
        while (next < selection->count && selection->ranges[next].pid == processes[i].pid &&
               !selection->ranges[next].inode)
            next++;
    }
    ret_first[count] = next;
}

int select_shared(const struct memory_process *processes, size_t count,
                  const struct candidates *candidates, struct memory_selection *selection,
                  struct error *error)
{
    CLEANUP(free_ptr) size_t *owners = calloc(count + 1, sizeof *owners);
    CLEANUP(free_ptr) size_t *first = calloc(count + 1, sizeof *first);
    const struct sharing sharing = {processes, candidates, selection, first, owners};
    size_t next = 0;
    int r = 0;

    if (!owners || !first)
        return error_set(error, "out-of-memory", ENOMEM, "Too many processes");
    index_ranges(processes, count, selection, first);
    for (size_t i = 0; r == 0 && i < count; i++) {
        size_t before = selection->shared_count, owner;

        owners[i] = i;
        if (next == candidates->count || candidates->list[next].process != i)
            continue;
        owner = find_shared_page_owner(&sharing, i);
        r = share_process(&sharing, next, owner, &next, error);
        /* A process without references has its shared pages in its own images, so its children can
         * refer to it. */
        if (selection->shared_count > before)
            owners[i] = owner;
    }
    return r;
}
