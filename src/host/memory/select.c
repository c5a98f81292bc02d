/* SPDX-License-Identifier: Apache-2.0 */
#include "host/memory/select.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/proc/pagemap.h"
#include "base/proc/process.h"
#include "host/memory/candidates.h"
#include "host/memory/forked.h"
#include "host/memory/shmem.h"
#include "host/memory/uprobes.h"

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

    if (run.length < RUN_MINIMUM && !run.set)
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

/* `set`: as in struct memory_range. */
static int select_page_runs(const struct memory_process *process, uint32_t set,
                            const struct page_runs *pages, struct memory_selection *selection,
                            struct error *error)
{
    int r = 0;

    for (size_t i = 0; r == 0 && i < pages->count; i++) {
        const struct memory_range run = {.pid = process->pid,
                                         .inner = process->inner,
                                         .start = pages->runs[i].start,
                                         .length = pages->runs[i].end - pages->runs[i].start,
                                         .set = set};

        r = select_run(run, selection, error);
    }
    return r;
}

static int select_pages(const struct memory_process *process, int pagemap,
                        const struct candidate *candidate, struct memory_selection *selection,
                        struct error *error)
{
    CLEANUP(page_runs_done) struct page_runs runs = PAGE_RUNS_INIT;
    const unsigned flags =
        PAGEMAP_READ_ANONYMOUS | (candidate->shared ? PAGEMAP_READ_EXCLUSIVE : 0);
    int r = pagemap_read_runs(pagemap, candidate->start, candidate->end, flags, &runs, error);

    return r < 0 ? r : select_page_runs(process, 0, &runs, selection, error);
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

static int select_forked(const struct memory_process *processes,
                         const struct candidates *candidates, struct memory_selection *selection,
                         struct error *error)
{
    CLEANUP(forked_pages_done) struct forked_pages forked = {0};
    uint64_t before = selection->bytes, bytes = 0;
    int r = forked_pages_find(processes, candidates, &forked, error);

    for (size_t i = 0; r == 0 && i < forked.set_count; i++) {
        const struct page_set *set = &forked.sets[i];

        if (set->users > 0)
            r = select_page_runs(&processes[set->source->process], (uint32_t)i + 1, &set->pages,
                                 selection, error);
    }
    if (r < 0)
        return r;
    for (size_t i = 0; i < forked.run_count; i++)
        bytes += forked.runs[i].end - forked.runs[i].start;
    selection->repeated_bytes = bytes - (selection->bytes - before);
    selection->forked = STEAL_PTR(forked.runs);
    selection->forked_count = forked.run_count;
    return 0;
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
    r = select_forked(processes, &candidates, &selection, error);
    if (r < 0)
        return r;
    if (selection.bytes + selection.repeated_bytes < MEMORY_SELECTION_MINIMUM)
        memory_selection_done(&selection);
    *ret_selection = selection;
    selection = MEMORY_SELECTION_INIT;
    return 0;
}

int memory_selection_add_code(struct memory_selection *selection,
                              const struct memory_process *process, struct error *error)
{
    CLEANUP(mapping_table_done) struct mapping_table table = MAPPING_TABLE_INIT;
    CLEANUP(uprobes_report_done) struct uprobes_report report = {0};
    CLEANUP(close_fd) int directory = -1;
    int r = process_open(process->pid, &directory, error);

    if (r == 0)
        r = mapping_table_read_at(directory, &table, error);
    if (r == 0)
        r = uprobes_examine(process->pid, directory, &table, &report, error);
    if (r < 0)
        return r;
    if (report.obstacle)
        return error_set(error, "uprobes", 0, "Process %d can't be saved: %s", (int)process->pid,
                         report.obstacle);
    for (size_t i = 0; i < report.file_code.count; i++) {
        const struct page_run *run = &report.file_code.runs[i];

        if (ARRAY_GROW(selection->code, selection->code_count) < 0)
            return error_set(error, "out-of-memory", ENOMEM, "Too many pieces of code");
        selection->code[selection->code_count++] =
            (struct bulk_memory_record){(uint64_t)process->inner, run->start, run->end};
    }
    return 0;
}

static int compare_records(const void *a, const void *b)
{
    const struct bulk_memory_record *x = a, *y = b;

    if (x->owner != y->owner)
        return x->owner < y->owner ? -1 : 1;
    return x->start == y->start ? 0 : x->start < y->start ? -1 : 1;
}

/* Lists the memory that CRIU leaves out. Returns the number of records. */
static size_t list_hidden_memory(const struct memory_selection *selection,
                                 struct bulk_memory_record *records)
{
    size_t count = 0, merged = 0;

    for (size_t i = 0; i < selection->count; i++) {
        const struct memory_range *range = &selection->ranges[i];
        uint64_t owner = range->inode ? BULK_MEMORY_SHMEM | range->inode : (uint64_t)range->inner;
        uint64_t start = range->inode ? range->offset : range->start;

        if (!range->set)
            records[count++] = (struct bulk_memory_record){owner, start, start + range->length};
    }
    for (size_t i = 0; i < selection->forked_count; i++) {
        const struct forked_run *run = &selection->forked[i];

        records[count++] = (struct bulk_memory_record){run->process, run->start, run->end};
    }
    for (size_t i = 0; i < selection->code_count; i++)
        records[count++] = selection->code[i];
    qsort(records, count, sizeof *records, compare_records);
    /* A shared page may seem to belong to one process alone while the kernel migrates it. Then it
     * is selected twice, with the same contents. */
    for (size_t i = 0; i < count; i++) {
        struct bulk_memory_record *last = merged > 0 ? &records[merged - 1] : NULL;

        if (!last || last->owner != records[i].owner || last->end < records[i].start)
            records[merged++] = records[i];
        else if (last->end < records[i].end)
            last->end = records[i].end;
    }
    return merged;
}

static int write_memory_list(int images, const char *name, const void *data, size_t size,
                             struct error *error)
{
    CLEANUP(close_fd) int fd = openat(images, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    int r = fd < 0 ? -errno : file_write_all(fd, data, size);

    return r < 0 ? error_set(error, "snapshot-write", r,
                             "Can't write the list of memory that CRIU leaves out")
                 : 0;
}

int memory_selection_announce(const struct memory_selection *selection, int images,
                              struct error *error)
{
    CLEANUP(free_ptr)
    struct bulk_memory_record *records = calloc(
        selection->count + selection->forked_count + selection->code_count + 1, sizeof *records);
    int r;

    if (!records)
        return error_set(error, "out-of-memory", ENOMEM, "Too many pieces of memory");
    r = write_memory_list(images, BULK_MEMORY_FILE, records,
                          list_hidden_memory(selection, records) * sizeof *records, error);
    if (r < 0 || selection->forked_count == 0)
        return r;
    return write_memory_list(images, FORKED_PAGES_FILE, selection->forked,
                             selection->forked_count * sizeof *selection->forked, error);
}

void memory_selection_done(struct memory_selection *selection)
{
    free(selection->ranges);
    free(selection->forked);
    free(selection->code);
    *selection = MEMORY_SELECTION_INIT;
}
