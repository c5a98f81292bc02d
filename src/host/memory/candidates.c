/* SPDX-License-Identifier: Apache-2.0 */
#include "host/memory/candidates.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/proc/maps.h"
#include "base/proc/process.h"
#include "base/proc/shmem-device.h"
#include "host/memory/select.h"

enum { STATUS_MAXIMUM = 64 << 10 };

/* Only the kernel may write to the shadow stack of a process, so a restore can't fill it from
 * outside. CRIU saves and restores all private memory of such a process. */
static bool has_shadow_stack(int directory)
{
    CLEANUP(free_ptr) char *text = NULL;
    const char *features;

    if (file_read(directory, "status", STATUS_MAXIMUM, &text, NULL) < 0)
        return false;
    features = strstr(text, "\nx86_Thread_features:");
    return features && strstr(features, "shstk") &&
           strstr(features, "shstk") < features + strcspn(features + 1, "\n");
}

/* Whether a process may share pages with processes outside the tree. */
static bool may_share_pages(int directory)
{
    CLEANUP(process_done) struct process process = PROCESS_INIT;
    CLEANUP(free_ptr) char *merged = NULL;

    /* The second file exists from Linux 5.19 on. */
    return process_read_at(directory, &process, NULL) < 0 || process.forked ||
           (file_read(directory, "ksm_merging_pages", 64, &merged, NULL) == 0 && merged[0] != '0');
}

/* CRIU injects code into a process while it saves it, and borrows executable memory for that. So
 * executable mappings stay with CRIU. */
static bool is_bulk(const struct mapping *mapping)
{
    return (mapping->kind == MAPPING_ANONYMOUS || mapping->kind == MAPPING_HEAP) &&
           !mapping->shared && mapping->readable && !mapping->executable &&
           mapping->end - mapping->start >= CANDIDATE_MINIMUM;
}

static int add_shmem_candidate(struct candidates *candidates, size_t process,
                               struct mapping mapping)
{
    if (ARRAY_GROW(candidates->shmem, candidates->shmem_count) < 0)
        return -ENOMEM;
    mapping.name = "";
    candidates->shmem[candidates->shmem_count++] = (struct shmem_candidate){process, mapping};
    return 0;
}

static int find_process_candidates(const struct memory_process *processes, size_t index,
                                   dev_t shmem, struct candidates *candidates, struct error *error)
{
    CLEANUP(mapping_table_done) struct mapping_table table = MAPPING_TABLE_INIT;
    CLEANUP(close_fd) int directory = -1;
    int r = process_open(processes[index].pid, &directory, error);
    bool shadow_stack, shared;

    if (r == 0)
        r = mapping_table_read_at(directory, &table, error);
    if (r < 0)
        return r;
    shadow_stack = has_shadow_stack(directory);
    shared = may_share_pages(directory);
    for (size_t i = 0; i < table.count; i++) {
        const struct mapping *mapping = &table.mappings[i];

        if (shmem && mapping->device == shmem &&
            add_shmem_candidate(candidates, index, *mapping) < 0)
            return error_set(error, "out-of-memory", ENOMEM, "Too many mappings");
        if (shadow_stack || !is_bulk(mapping))
            continue;
        if (ARRAY_GROW(candidates->list, candidates->count) < 0)
            return error_set(error, "out-of-memory", ENOMEM, "Too many mappings");
        candidates->list[candidates->count++] = (struct candidate){.process = index,
                                                                   .start = mapping->start,
                                                                   .end = mapping->end,
                                                                   .writable = mapping->writable,
                                                                   .shared = shared};
    }
    return 0;
}

static int compare_ranges(const void *a, const void *b)
{
    const struct candidate *x = a, *y = b;

    if (x->start != y->start)
        return x->start < y->start ? -1 : 1;
    return x->end == y->end ? 0 : x->end < y->end ? -1 : 1;
}

static int compare_processes(const void *a, const void *b)
{
    const struct candidate *x = a, *y = b;

    if (x->process != y->process)
        return x->process < y->process ? -1 : 1;
    return compare_ranges(a, b);
}

static int compare_shmem(const void *a, const void *b)
{
    const struct shmem_candidate *x = a, *y = b;

    if (x->mapping.inode != y->mapping.inode)
        return x->mapping.inode < y->mapping.inode ? -1 : 1;
    if (x->mapping.offset != y->mapping.offset)
        return x->mapping.offset < y->mapping.offset ? -1 : 1;
    return x->process == y->process ? 0 : x->process < y->process ? -1 : 1;
}

static void mark_shared(struct candidates *candidates)
{
    struct candidate *list = candidates->list;

    if (candidates->count == 0)
        return;
    /* After a fork, processes grow, split and merge their mappings, but pages keep their addresses.
     * Afterwards the list gets its documented order back. */
    qsort(list, candidates->count, sizeof *list, compare_ranges);
    for (size_t i = 1, highest = 0; i < candidates->count; i++) {
        if (list[i].start < list[highest].end)
            list[highest].shared = list[i].shared = true;
        if (list[i].end > list[highest].end)
            highest = i;
    }
    qsort(list, candidates->count, sizeof *list, compare_processes);
}

int candidates_find(const struct memory_process *processes, size_t count,
                    struct candidates *ret_candidates, struct error *error)
{
    CLEANUP(candidates_done) struct candidates candidates = {0};
    const dev_t shmem = shmem_device();

    for (size_t i = 0; i < count; i++) {
        int r = find_process_candidates(processes, i, shmem, &candidates, error);

        if (r < 0)
            return r;
    }
    mark_shared(&candidates);
    if (candidates.shmem_count > 0)
        qsort(candidates.shmem, candidates.shmem_count, sizeof *candidates.shmem, compare_shmem);
    *ret_candidates = candidates;
    candidates = (struct candidates){0};
    return 0;
}

void candidates_done(struct candidates *candidates)
{
    free(candidates->list);
    free(candidates->shmem);
    *candidates = (struct candidates){0};
}
