/* SPDX-License-Identifier: Apache-2.0 */
#include "host/memory/generator-search.h"

#include <errno.h>
#include <fnmatch.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/proc/maps.h"
#include "base/proc/pagemap.h"
#include "data/copy/helper.h"
#include "host/criu/images/memory.h"
#include "host/memory/generator.h"
#include "host/memory/own-seeds.h"

enum {
    GENERATORS_MAXIMUM = 16384,
    PIECE = 256 << 10,
    FLAG_PAGES_MAXIMUM = 16, /* in one mapping; the kernel merges those of several libraries */
};

/* Its OpenSSL gets a new seed, but it draws the bytes for many ids at once, and keeps them. */
#define NODE_GENERATORS "Node.js (Math.random, crypto.randomUUID and randomInt)"

/* Libraries whose generators are not recognized, by the names of their files. */
static const struct {
    const char *pattern, *name;
    bool is_for_samples; /* and not for keys */
} other_libraries[] = {
    {"*/numpy/random/mtrand*.so", "NumPy", true},
    {"*/libtorch_cpu.so", "PyTorch", true},
    {"*/libcrypto*.so.1.0*", "OpenSSL 1.0", false},
    {"*/libcrypto*.so.10", "OpenSSL 1.0", false},
    {"*/libcrypto.so.[4-9][0-9]*", "LibreSSL", false},
    {"*/libgnutls[.-]*", "GnuTLS", false},
    {"*/libfreebl*.so", "NSS", false},
    {"*/libmbedcrypto[.-]*", "Mbed TLS", false},
    {"*/libwolfssl[.-]*", "wolfSSL", false},
    {"*/libjvm.so", "Java", false},
    {"*/node", NODE_GENERATORS, false},
    {"*/nodejs", NODE_GENERATORS, false},
    {"*/libnode.so*", NODE_GENERATORS, false},
    {"*/libpypy*.so", "PyPy", false},
    {"*python2.7", "Python 2", false},
    {"*/libpython2.*", "Python 2", false},
};

/* Where the threads and the helper have seen generators. This is in shared memory. */
struct sightings {
    atomic_size_t count; /* may exceed the maximum */
    struct sighting {
        pid_t pid; /* 0: in a page that processes share since a fork */
        uint64_t address;
    } list[GENERATORS_MAXIMUM];
};

struct generator_search {
    struct memory_process *processes;
    size_t count;
    const struct memory_selection *selection;
    struct sightings *sightings;
    struct helper *helper;
    /* Those of the process that is being read. A restore writes only there. */
    struct criu_memory_area *areas;
    size_t area_count;
    json_t *list; /* for the manifest; has an element for each process */
    struct python_state *states;
    size_t state_count, found;
    json_t *shared; /* texts: what copies will have in common */
    json_t *usual;  /* the same, but nearly each model server has these, so they get no note */
};

static void search_view(struct sightings *sightings, const struct memory_view *view, pid_t pid)
{
    for (uint64_t at = view->start; (at = generator_find(view, at)) != 0; at++) {
        const size_t index = atomic_fetch_add(&sightings->count, 1);

        if (index >= GENERATORS_MAXIMUM)
            return;
        sightings->list[index] = (struct sighting){pid, at};
    }
}

void generator_search_piece(struct generator_search *search, const struct memory_range *range,
                            uint64_t offset, const void *data, size_t length)
{
    const struct memory_view view = {.process = {.pid = range->pid, .inner = range->inner},
                                     .data = data,
                                     .start = range->start + offset,
                                     .length = length};

    if (!range->inode) /* generators are in private memory */
        search_view(search->sightings, &view, range->set ? 0 : range->pid);
}

static int compare_page_runs(const void *a, const void *b)
{
    const struct page_run *x = a, *y = b;

    return x->start == y->start ? 0 : x->start < y->start ? -1 : 1;
}

/* Returns the addresses of a process between the pieces of the selection. */
static struct page_runs list_unselected(const struct memory_selection *selection,
                                        const struct memory_process *process)
{
    struct page_run *runs = calloc(selection->count + selection->forked_count + 1, sizeof *runs);
    uint64_t start = 0;
    size_t count = 0;

    if (!runs)
        return PAGE_RUNS_INIT;
    for (size_t i = 0; i < selection->count; i++) {
        const struct memory_range *range = &selection->ranges[i];

        if (range->pid == process->pid && !range->set)
            runs[count++] = (struct page_run){range->start, range->start + range->length};
    }
    for (size_t i = 0; i < selection->forked_count; i++) {
        if (selection->forked[i].process == (uint32_t)process->inner)
            runs[count++] = (struct page_run){selection->forked[i].start, selection->forked[i].end};
    }
    runs[count++] = (struct page_run){UINT64_MAX, UINT64_MAX};
    qsort(runs, count, sizeof *runs, compare_page_runs);
    for (size_t i = 0; i < count; i++) {
        const struct page_run selected = runs[i];

        runs[i] = (struct page_run){start, selected.start};
        start = selected.end;
    }
    return (struct page_runs){runs, count};
}

/* CRIU maps and unmaps pages of its own meanwhile. If any other page can't be read, CRIU fails. */
static void search_run(struct sightings *sightings, const struct memory_process *process,
                       struct page_run run, void *data)
{
    const struct memory_view whole = {.process = *process};
    const size_t page = (size_t)sysconf(_SC_PAGESIZE);
    struct memory_view view = {.process = *process, .data = data};

    for (view.start = run.start; view.start < run.end; view.start += view.length) {
        view.length = run.end - view.start < PIECE ? run.end - view.start : PIECE;
        if (!memory_view_read(&whole, view.start, data, view.length)) {
            view.length = page;
            if (!memory_view_read(&whole, view.start, data, page))
                continue;
        }
        search_view(sightings, &view, process->pid);
    }
}

static int search_rest_of_process(struct generator_search *search,
                                  const struct memory_process *process, struct error *error)
{
    CLEANUP(page_runs_done) struct page_runs pages = PAGE_RUNS_INIT, rest = PAGE_RUNS_INIT;
    CLEANUP(page_runs_done) struct page_runs gaps = list_unselected(search->selection, process);
    CLEANUP(free_ptr) void *data = allocate(PIECE);
    int r = pagemap_read_allocated(process->pid, &pages, error);

    if (r < 0)
        return r;
    if (!gaps.runs || page_runs_intersect(&pages, &gaps, &rest) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Too many pieces of memory");
    for (size_t i = 0; i < rest.count; i++)
        search_run(search->sightings, process, rest.runs[i], data);
    return 0;
}

static int search_rest(void *context, const struct progress *progress, struct error *error)
{
    struct generator_search *search = context;
    int result = 0;

    (void)progress;
    for (size_t i = 0; i < search->count; i++) {
        int r = search_rest_of_process(search, &search->processes[i], result < 0 ? NULL : error);

        result = result < 0 ? result : r;
    }
    return result;
}

int generator_search_start(const struct memory_process *processes, size_t count,
                           const struct memory_selection *selection,
                           struct generator_search **ret_search, struct error *error)
{
    CLEANUP(free_generator_search) struct generator_search *search = allocate(sizeof *search);
    int r;

    search->processes = allocate((count + 1) * sizeof *processes);
    memcpy(search->processes, processes, count * sizeof *processes);
    search->count = count;
    search->selection = selection;
    search->list = json_array();
    search->shared = json_array();
    search->usual = json_array();
    search->sightings = helper_memory(sizeof *search->sightings);
    if (!search->sightings)
        return error_set(error, "out-of-memory", ENOMEM, "Can't search for random generators");
    r = helper_start(search_rest, search, HELPER_IS_SILENT, &search->helper, error);
    if (r < 0)
        return r;
    *ret_search = STEAL_PTR(search);
    return 0;
}

static void add_shared(struct generator_search *search, const char *what)
{
    (void)json_array_append_once(search->shared, json_build("s", what));
}

static void add_address(struct generator_search *search, size_t process, const char *member,
                        uint64_t address)
{
    (void)json_array_append_new(json_object_get(json_array_get(search->list, process), member),
                                json_integer((json_int_t)address));
}

static void read_sighting(struct generator_search *search, size_t process, uint64_t address)
{
    const struct memory_view view = {.process = search->processes[process]};
    struct generator generator;
    const enum generator_kind kind = generator_read(&view, address, &generator);

    if (kind == GENERATOR_OPENSSL_UNKNOWN)
        add_shared(search, "an unknown version of OpenSSL");
    if (kind == GENERATOR_PYTHON_SEEDING)
        add_shared(search, "Python's random, which is being seeded");
    if ((kind != GENERATOR_OPENSSL && kind != GENERATOR_PYTHON) ||
        ++search->found > GENERATORS_MAXIMUM)
        return;
    if (!criu_memory_contains(search->areas, search->area_count, generator.address,
                              kind == GENERATOR_PYTHON ? sizeof generator.state : sizeof(uint32_t)))
        add_shared(search, "OpenSSL or Python's random in special memory");
    else if (kind == GENERATOR_OPENSSL)
        add_address(search, process, "flags", generator.address);
    else if (ARRAY_GROW(search->states, search->state_count) == 0)
        search->states[search->state_count++] =
            (struct python_state){.process = process, .generator = generator};
    else
        add_shared(search, "Python's random");
}

/* Whether a generator that was seen in shared pages has to be read in a process. */
static bool has_forked_page(const struct generator_search *search, size_t process, uint64_t address)
{
    const struct memory_selection *selection = search->selection;
    const uint32_t inner = (uint32_t)search->processes[process].inner;
    size_t low = 0, high = selection->forked_count;

    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        const struct forked_run *run = &selection->forked[middle];

        if (run->process == inner && run->start <= address && address < run->end)
            return true;
        if (run->process < inner || (run->process == inner && run->start < address))
            low = middle + 1;
        else
            high = middle;
    }
    return false;
}

static int compare_sightings(const void *a, const void *b)
{
    const struct sighting *x = a, *y = b;

    if (x->pid != y->pid)
        return x->pid < y->pid ? -1 : 1;
    return x->address == y->address ? 0 : x->address < y->address ? -1 : 1;
}

static void read_sightings(struct generator_search *search, size_t process, size_t count)
{
    const struct sighting *list = search->sightings->list;

    for (size_t i = 0; i < count; i++) {
        /* Several sets of forked pages may have the same address. */
        if (i > 0 && compare_sightings(&list[i - 1], &list[i]) == 0)
            continue;
        if (list[i].pid ? list[i].pid == search->processes[process].pid
                        : has_forked_page(search, process, list[i].address))
            read_sighting(search, process, list[i].address);
    }
}

/*
 * BoringSSL and AWS-LC notice a fork by a flag, alone in a page that the kernel wipes in a child
 * (MADV_WIPEONFORK). Each use begins by reading it, so it may be cleared at any instant. That is
 * not true for other contents. A child has only the thread that has forked, but in a copy another
 * one may be in the middle of using them. And programs keep keys there that they still need.
 */
static void read_wiped_area(struct generator_search *search, size_t process,
                            const struct criu_memory_area *area)
{
    const struct memory_view view = {.process = search->processes[process]};
    const size_t size = (size_t)sysconf(_SC_PAGESIZE);
    CLEANUP(free_ptr) uint32_t *page = allocate(size), *zeros = allocate(size);
    bool only_flags = area->end - area->start <= FLAG_PAGES_MAXIMUM * size;

    for (uint64_t at = area->start; at < area->end && at < area->start + FLAG_PAGES_MAXIMUM * size;
         at += size) {
        if (!memory_view_read(&view, at, page, size) ||
            memcmp(page + 1, zeros, size - sizeof *page) != 0)
            only_flags = false;
        else if (page[0] != 0 && ++search->found <= GENERATORS_MAXIMUM)
            add_address(search, process, "flags", at);
    }
    if (!only_flags)
        add_shared(search, "a library that uses MADV_WIPEONFORK for more than a flag");
}

static int find_other_libraries(struct generator_search *search, pid_t pid, struct error *error)
{
    CLEANUP(mapping_table_done) struct mapping_table table = MAPPING_TABLE_INIT;
    int r = mapping_table_read(pid, &table, error);

    for (size_t i = 0; i < table.count; i++) {
        for (size_t k = 0;
             table.mappings[i].executable && k < sizeof other_libraries / sizeof *other_libraries;
             k++) {
            if (fnmatch(other_libraries[k].pattern, table.mappings[i].name, 0) == 0)
                (void)json_array_append_once(other_libraries[k].is_for_samples ? search->usual
                                                                               : search->shared,
                                             json_string(other_libraries[k].name));
        }
    }
    return r;
}

static int read_generators_of_process(struct generator_search *search, size_t process,
                                      size_t sighting_count, int images, struct error *error)
{
    const pid_t inner = search->processes[process].inner;
    int r = criu_images_private_memory(images, inner, &search->areas, &search->area_count, error);

    (void)json_array_append_new(search->list,
                                json_build("{si s[] s[]}", "pid", (int)inner, "flags", "twisters"));
    if (r < 0)
        return r;
    read_sightings(search, process, sighting_count);
    for (size_t i = 0; i < search->area_count; i++) {
        if (search->areas[i].wiped_in_children)
            read_wiped_area(search, process, &search->areas[i]);
    }
    free(STEAL_PTR(search->areas));
    return find_other_libraries(search, search->processes[process].pid, error);
}

int generator_search_finish(struct generator_search *search, int images, struct error *error)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    int r = helper_finish(search->helper, NULL, &failure);
    const size_t seen = atomic_load(&search->sightings->count);
    const size_t count = seen < GENERATORS_MAXIMUM ? seen : GENERATORS_MAXIMUM;

    qsort(search->sightings->list, count, sizeof(struct sighting), compare_sightings);
    for (size_t i = 0; i < search->count && interrupt_check(NULL) == 0; i++) {
        if (read_generators_of_process(search, i, count, images, r < 0 ? NULL : &failure) < 0)
            r = -EIO;
    }
    if (seen > GENERATORS_MAXIMUM || search->found > GENERATORS_MAXIMUM)
        add_shared(search, "OpenSSL or Python's random, which have too many");
    if (r < 0) {
        CLEANUP(free_ptr) char *cause = text_to_utf8(failure.message);
        CLEANUP(free_ptr) char *what = text_format("OpenSSL or Python's random (%s)", cause);

        add_shared(search, what);
    }
    return interrupt_check(error);
}

static void report_shared(const json_t *shared, struct reporter *reporter)
{
    CLEANUP(buffer_done) struct buffer names = BUFFER_INIT(4096);

    for (size_t i = 0; i < json_array_size(shared); i++)
        (void)buffer_printf(&names, "%s%s", i > 0 ? "; " : "",
                            json_string_value(json_array_get(shared, i)));
    if (names.length > 0)
        reporter_notef(reporter,
                       "all copies may draw the same numbers from random generators of %s "
                       "[randomness-shared]",
                       names.data);
}

json_t *generator_search_describe(struct generator_search *search, struct reporter *reporter)
{
    json_t *list = json_array(), *process;
    size_t index;

    own_seeds_find(search->states, search->state_count);
    for (size_t i = 0; i < search->state_count; i++) {
        const struct python_state *state = &search->states[i];

        if (state->origin == SEEDED_BY_SYSTEM)
            add_address(search, state->process, "twisters", state->generator.address);
        if (state->origin == SEEDED_BY_PROGRAM)
            (void)json_array_append_once(search->usual, json_string("Python's random (own seed)"));
        if (state->origin == COPIED_FROM_ANOTHER)
            add_shared(search, "Python's random (equal in several processes)");
    }
    report_shared(search->shared, reporter);
    json_array_foreach(search->list, index, process)
    {
        if (json_array_size(json_object_get(process, "flags")) > 0 ||
            json_array_size(json_object_get(process, "twisters")) > 0)
            (void)json_array_append(list, process);
    }
    return list;
}

json_t *generator_search_name_shared(const struct generator_search *search)
{
    json_t *names = json_copy(search->usual);

    (void)json_array_extend(names, search->shared);
    return names;
}

void generator_search_free(struct generator_search *search)
{
    if (!search)
        return;
    helper_free(search->helper);
    if (search->sightings)
        helper_memory_free(search->sightings, sizeof *search->sightings);
    json_decref(search->list);
    json_decref(search->shared);
    json_decref(search->usual);
    free(search->states);
    free(search->processes);
    free(search);
}
