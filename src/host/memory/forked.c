/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The mapping with the most shared pages becomes the source of a set, whichever process has it. So
 * children are stored once even if their parent has overwritten or unmapped the pages. Every other
 * mapping uses a set that has at least half of its shared pages, or becomes a source itself. CRIU
 * saves what remains.
 */
#include "host/memory/forked.h"

#include <errno.h>
#include <stdlib.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "host/memory/select.h"

enum {
    SHARED_MINIMUM = 256 << 10, /* bytes of a mapping; CRIU saves fewer just as fast */
    SETS_TRIED = 16, /* for each mapping; unrelated processes may use the same addresses */
};

/* A restore needs address space for the mappings of all sets at once
 * (host/criu/inside/memory/fork-pool.h). */
static const uint64_t address_space_maximum = UINT64_C(1) << 45;

struct shared_mapping {
    const struct candidate *candidate;
    uint64_t bytes; /* of pages that any other process has, too */
};

struct fork_search {
    const struct memory_process *processes;
    struct forked_pages forked;
    size_t runs_reserved;   /* for the sources, whose runs are added last */
    uint64_t address_space; /* bytes that the mappings of each set cover, at most */
};

static void fork_search_done(struct fork_search *search)
{
    forked_pages_done(&search->forked);
}

/* Reads the pages that two candidates share. If they are the same one, these are all its pages that
 * are shared with any process. */
static int read_common_pages(const struct fork_search *search, const struct candidate *one,
                             const struct candidate *other, struct page_runs *runs,
                             struct error *error)
{
    CLEANUP(close_fd) int first = -1, second = -1;
    int r = pagemap_open(search->processes[one->process].pid, &first, error);

    if (r == 0 && other != one)
        r = pagemap_open(search->processes[other->process].pid, &second, error);
    return r < 0 ? r
                 : pagemap_read_common(first, other == one ? first : second,
                                       one->start > other->start ? one->start : other->start,
                                       one->end < other->end ? one->end : other->end, runs, error);
}

static int add_forked_runs(struct fork_search *search, const struct candidate *candidate,
                           size_t set, const struct page_runs *pages, struct error *error)
{
    struct forked_pages *forked = &search->forked;

    for (size_t i = 0; i < pages->count; i++) {
        if (ARRAY_GROW(forked->runs, forked->run_count) < 0)
            return error_set(error, "out-of-memory", ENOMEM, "Too many pieces of memory");
        forked->runs[forked->run_count++] =
            (struct forked_run){.process = (uint32_t)search->processes[candidate->process].inner,
                                .set = (uint32_t)set + 1,
                                .start = pages->runs[i].start,
                                .end = pages->runs[i].end};
    }
    return 0;
}

/* Counts more address space, unless it or the runs would exceed what a restore accepts. */
static bool take_room_in_sets(struct fork_search *search, const struct page_runs *pages,
                              uint64_t address_space)
{
    if (search->forked.run_count + search->runs_reserved + pages->count > FORKED_RUNS_MAXIMUM ||
        search->address_space + address_space > address_space_maximum)
        return false;
    search->address_space += address_space;
    return true;
}

/* Returns how many bytes of a candidate are outside another one that it overlaps. */
static uint64_t count_bytes_outside(const struct candidate *one, const struct candidate *other)
{
    return (one->start < other->start ? other->start - one->start : 0) +
           (one->end > other->end ? one->end - other->end : 0);
}

/* Returns 1 if the mapping uses the set from now on, or 0 if they have too little in common. */
static int try_page_set(struct fork_search *search, const struct shared_mapping *mapping,
                        size_t index, struct error *error)
{
    CLEANUP(page_runs_done) struct page_runs common = PAGE_RUNS_INIT, stored = PAGE_RUNS_INIT;
    struct page_set *set = &search->forked.sets[index];
    int r = read_common_pages(search, mapping->candidate, set->source, &common, error);

    if (r < 0)
        return r;
    /* The kernel may have swapped or moved pages since those of the set were listed. */
    if (page_runs_intersect(&common, &set->pages, &stored) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Too many pieces of memory");
    if (page_runs_bytes(&stored) < mapping->bytes / 2 ||
        !take_room_in_sets(search, &stored, count_bytes_outside(mapping->candidate, set->source)))
        return 0;
    set->users++;
    r = add_forked_runs(search, mapping->candidate, index, &stored, error);
    return r < 0 ? r : 1;
}

static int add_page_set(struct fork_search *search, const struct candidate *source,
                        struct error *error)
{
    CLEANUP(page_runs_done) struct page_runs pages = PAGE_RUNS_INIT;
    struct forked_pages *forked = &search->forked;
    int r = read_common_pages(search, source, source, &pages, error);

    if (r < 0 || !take_room_in_sets(search, &pages, source->end - source->start))
        return r;
    if (ARRAY_GROW(forked->sets, forked->set_count) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Too many pieces of memory");
    forked->sets[forked->set_count++] = (struct page_set){.source = source, .pages = pages};
    search->runs_reserved += pages.count;
    pages = PAGE_RUNS_INIT;
    return 0;
}

static int choose_page_set(struct fork_search *search, const struct shared_mapping *mapping,
                           struct error *error)
{
    const struct candidate *candidate = mapping->candidate;
    unsigned tried = 0;

    for (size_t i = 0; i < search->forked.set_count && tried < SETS_TRIED; i++) {
        const struct candidate *source = search->forked.sets[i].source;
        int r;

        if (source->end <= candidate->start || source->start >= candidate->end)
            continue;
        tried++;
        r = try_page_set(search, mapping, i, error);
        if (r != 0)
            return r < 0 ? r : 0;
    }
    return add_page_set(search, candidate, error);
}

static int compare_shared_mappings(const void *a, const void *b)
{
    const struct shared_mapping *x = a, *y = b;

    if (x->bytes != y->bytes)
        return x->bytes > y->bytes ? -1 : 1;
    return x->candidate == y->candidate ? 0 : x->candidate < y->candidate ? -1 : 1;
}

/* Fills `mappings`, which has room for all candidates. Those with the most shared pages come
 * first. */
static int list_shared_mappings(const struct fork_search *search,
                                const struct candidates *candidates,
                                struct shared_mapping *mappings, size_t *ret_count,
                                struct error *error)
{
    size_t count = 0;

    for (size_t i = 0; i < candidates->count; i++) {
        CLEANUP(page_runs_done) struct page_runs pages = PAGE_RUNS_INIT;
        const struct candidate *candidate = &candidates->list[i];
        int r =
            candidate->shared ? read_common_pages(search, candidate, candidate, &pages, error) : 0;

        if (r < 0)
            return r;
        mappings[count] = (struct shared_mapping){candidate, page_runs_bytes(&pages)};
        count += mappings[count].bytes >= SHARED_MINIMUM;
    }
    qsort(mappings, count, sizeof *mappings, compare_shared_mappings);
    *ret_count = count;
    return 0;
}

static int compare_forked_runs(const void *a, const void *b)
{
    const struct forked_run *x = a, *y = b;

    if (x->process != y->process)
        return x->process < y->process ? -1 : 1;
    return x->start == y->start ? 0 : x->start < y->start ? -1 : 1;
}

int forked_pages_find(const struct memory_process *processes, const struct candidates *candidates,
                      struct forked_pages *ret_forked, struct error *error)
{
    CLEANUP(fork_search_done) struct fork_search search = {.processes = processes};
    CLEANUP(free_ptr)
    struct shared_mapping *mappings = calloc(candidates->count + 1, sizeof *mappings);
    struct forked_pages *forked = &search.forked;
    size_t count = 0;
    int r;

    if (!mappings)
        return error_set(error, "out-of-memory", ENOMEM, "Too many mappings");
    r = list_shared_mappings(&search, candidates, mappings, &count, error);
    for (size_t i = 0; r == 0 && i < count; i++)
        r = choose_page_set(&search, &mappings[i], error);
    for (size_t i = 0; r == 0 && i < forked->set_count; i++) {
        if (forked->sets[i].users > 0)
            r = add_forked_runs(&search, forked->sets[i].source, i, &forked->sets[i].pages, error);
    }
    if (r < 0)
        return r;
    if (forked->run_count > 0)
        qsort(forked->runs, forked->run_count, sizeof *forked->runs, compare_forked_runs);
    *ret_forked = *forked;
    *forked = (struct forked_pages){0};
    return 0;
}

void forked_pages_done(struct forked_pages *forked)
{
    for (size_t i = 0; i < forked->set_count; i++)
        page_runs_done(&forked->sets[i].pages);
    free(forked->sets);
    free(forked->runs);
    *forked = (struct forked_pages){0};
}
