/* SPDX-License-Identifier: Apache-2.0 */
#include "data/model/search.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <sys/param.h>

#include "base/basic/array.h"
#include "base/basic/text.h"
#include "data/bulk/load.h"

enum {
    PAGE = EXTENT_ALIGNMENT,
    NEAR_SEEDS = 3,    /* on each side of a page are tried, which bounds the cost of a page */
    MARGIN = 64 << 10, /* around a tensor: its neighbours in the file may be there, too */
    READ_MAXIMUM = 256 << 10,
    READ_GROWTH = 8,
};

struct seed {
    uint64_t space; /* kind and owner */
    uint64_t address;
    uint64_t offset;        /* in the file */
    uint64_t before, after; /* how far from `address` the comparison may begin */
    uint32_t file;
};

struct model_search {
    const struct model_set *set;
    const struct tensor_index *index;
    pthread_mutex_t lock; /* for additions to the two lists */
    struct seed *seeds;   /* sorted after the first pass */
    size_t seed_count;
    struct extent *references;
    size_t reference_count;
};

struct search_thread {
    struct model_search *search;
    char buffer[READ_MAXIMUM];
};

static void model_search_done(struct model_search *search)
{
    free(search->seeds);
    free(search->references);
}

static uint64_t identify_space(const struct extent *extent)
{
    return (uint64_t)extent->kind << 32 | extent->owner;
}

static int compare_seeds(const void *a, const void *b)
{
    const struct seed *left = a, *right = b;

    if (left->space != right->space)
        return left->space < right->space ? -1 : 1;
    return (left->address > right->address) - (left->address < right->address);
}

static int compare_references(const void *a, const void *b)
{
    return extent_compare(a, b);
}

static int open_search_thread(void *context, unsigned index, const atomic_bool *stop,
                              void **ret_thread, struct error *error)
{
    struct search_thread *thread = allocate(sizeof *thread);

    (void)index;
    (void)stop;
    (void)error;
    thread->search = context;
    *ret_thread = thread;
    return 0;
}

static int close_search_thread(void *thread, struct error *error)
{
    (void)error;
    free(thread);
    return 0;
}

static int report_many_matches(struct error *error)
{
    return error_set(error, "out-of-memory", ENOMEM, "No memory for the weights that were found");
}

/* --- the first pass --- */

static int select_stored_memory(void *context, const struct extent *extent, struct error *error)
{
    (void)context;
    (void)error;
    return extent_is_in_shard(extent) && extent->kind != EXTENT_FILE;
}

static int add_seed(struct model_search *search, uint64_t space, uint64_t address,
                    const struct tensor_hit *hit, struct error *error)
{
    const uint64_t before = hit->offset - hit->tensor->offset;
    const uint64_t last = search->set->files[hit->file].bytes - PAGE - hit->offset;
    int r;

    (void)pthread_mutex_lock(&search->lock);
    r = ARRAY_GROW(search->seeds, search->seed_count);
    if (r == 0)
        search->seeds[search->seed_count++] =
            (struct seed){.space = space,
                          .address = address,
                          .offset = hit->offset,
                          .before = MIN(before + MARGIN, hit->offset),
                          .after = MIN(hit->tensor->length - before + MARGIN, last),
                          .file = hit->file};
    (void)pthread_mutex_unlock(&search->lock);
    return r < 0 ? report_many_matches(error) : 0;
}

static int find_seeds(void *context, const struct extent *extent, const void *data,
                      struct error *error)
{
    struct search_thread *thread = context;
    struct model_search *search = thread->search;
    int r = 0;

    for (uint64_t done = 0; r == 0 && done < extent->length; done += PAGE) {
        const char *page = (const char *)data + done;
        struct tensor_hit hit;

        if (!tensor_index_find(search->index, page, &hit))
            continue;
        r = model_file_read_range(&search->set->files[hit.file], hit.offset, thread->buffer, PAGE,
                                  error);
        if (r == 0 && memcmp(page, thread->buffer, PAGE) == 0)
            r = add_seed(search, identify_space(extent), extent->start + done, &hit, error);
    }
    return r;
}

/* --- the second pass --- */

static size_t count_seeds_before(const struct model_search *search, uint64_t space,
                                 uint64_t address)
{
    const struct seed key = {.space = space, .address = address};
    size_t low = 0, high = search->seed_count;

    while (low < high) {
        const size_t middle = low + (high - low) / 2;

        if (compare_seeds(&search->seeds[middle], &key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool seed_reaches(const struct seed *seed, uint64_t space, uint64_t address)
{
    if (seed->space != space)
        return false;
    return address < seed->address ? seed->address - address <= seed->before
                                   : address - seed->address <= seed->after;
}

/* Lists where the seeds near a page expect it, the nearest first, and each position once. */
static size_t list_origins(const struct model_search *search, uint64_t space, uint64_t address,
                           struct tensor_hit ret_origins[2 * NEAR_SEEDS])
{
    const size_t next = count_seeds_before(search, space, address);
    size_t count = 0;

    for (size_t i = 0; i < (size_t)2 * NEAR_SEEDS; i++) {
        const size_t number = i % 2 ? next - 1 - i / 2 : next + i / 2; /* may wrap around */
        const struct seed *seed = number < search->seed_count ? &search->seeds[number] : NULL;
        struct tensor_hit origin;
        bool is_new = true;

        if (!seed || !seed_reaches(seed, space, address))
            continue;
        origin = (struct tensor_hit){seed->file, seed->offset + address - seed->address, NULL};
        for (size_t k = 0; k < count; k++)
            is_new &= ret_origins[k].file != origin.file || ret_origins[k].offset != origin.offset;
        if (is_new)
            ret_origins[count++] = origin;
    }
    return count;
}

static int select_near_seeds(void *context, const struct extent *extent, struct error *error)
{
    const uint64_t space = identify_space(extent), end = extent->start + extent->length;
    struct tensor_hit origins[2 * NEAR_SEEDS];

    return select_stored_memory(context, extent, error) &&
           (count_seeds_before(context, space, extent->start) <
                count_seeds_before(context, space, end) ||
            list_origins(context, space, extent->start, origins) > 0 ||
            list_origins(context, space, end - PAGE, origins) > 0);
}

/* Returns the length of the first pages of `data` that the file has at `origin`. The reads grow, so
 * that they are not much longer than the match. */
static int measure_match(struct search_thread *thread, const struct tensor_hit *origin,
                         const char *data, uint64_t length, uint64_t *ret_length,
                         struct error *error)
{
    const struct model_file *file = &thread->search->set->files[origin->file];
    uint64_t done = 0, end = 0;

    length = MIN(MIN(length, MODEL_EXTENT_MAXIMUM), (file->bytes - origin->offset) / PAGE * PAGE);
    for (size_t step = PAGE; done == end && done < length;
         step = MIN(step * READ_GROWTH, READ_MAXIMUM)) {
        const uint64_t begin = done;
        int r;

        end = MIN(begin + step, length);
        r = model_file_read_range(file, origin->offset + begin, thread->buffer, end - begin, error);
        if (r < 0)
            return r;
        while (done < end && memcmp(data + done, thread->buffer + (done - begin), PAGE) == 0)
            done += PAGE;
    }
    *ret_length = done;
    return 0;
}

/* The checksum is that of the memory, so a restore can't get other bytes from the file. */
static int add_reference(struct model_search *search, struct extent *reference, const void *data,
                         struct error *error)
{
    int r = digest_bytes(data, reference->length, &reference->digest);

    reference->stored = reference->length;
    (void)pthread_mutex_lock(&search->lock);
    if (r == 0)
        r = ARRAY_GROW(search->references, search->reference_count);
    if (r == 0)
        search->references[search->reference_count++] = *reference;
    (void)pthread_mutex_unlock(&search->lock);
    return r < 0 ? report_many_matches(error) : 0;
}

static int find_references(void *context, const struct extent *extent, const void *data,
                           struct error *error)
{
    struct search_thread *thread = context;
    int r = 0;

    for (uint64_t done = 0; r == 0 && done < extent->length;) {
        const char *page = (const char *)data + done;
        struct extent reference = {.kind = extent->kind,
                                   .owner = extent->owner,
                                   .start = extent->start + done,
                                   .form = EXTENT_MODEL};
        struct tensor_hit origins[2 * NEAR_SEEDS];
        const size_t count =
            list_origins(thread->search, identify_space(extent), reference.start, origins);

        for (size_t i = 0; r == 0 && reference.length == 0 && i < count; i++) {
            reference.shard = origins[i].file;
            reference.offset = origins[i].offset;
            r = measure_match(thread, &origins[i], page, extent->length - done, &reference.length,
                              error);
        }
        if (r == 0 && reference.length > 0)
            r = add_reference(thread->search, &reference, page, error);
        done += MAX(reference.length, PAGE);
    }
    return r;
}

int model_search(const struct bulk *bulk, const struct model_set *set,
                 const struct progress progress[2], struct extent **ret_references,
                 size_t *ret_count, struct error *error)
{
    CLEANUP(model_search_done)
    struct model_search search = {.set = set, .lock = PTHREAD_MUTEX_INITIALIZER};
    CLEANUP(free_tensor_index) struct tensor_index *index = NULL;
    const unsigned threads = copy_threads(0);
    struct bulk_load load = {
        .filter = select_stored_memory,
        .sink = {.open = open_search_thread, .close = close_search_thread, .write = find_seeds},
        .context = &search,
        .access = BLOB_CACHED,
        .threads = threads,
        .lanes = threads, /* long sequences of reads, also in the model files */
        .progress = &progress[0]};
    int r = tensor_index_new(set, &index, error);

    search.index = index;
    if (r == 0)
        r = tensor_index_fill(index, error);
    if (r == 0)
        r = bulk_load(bulk, &load, error);
    tensor_index_free(STEAL_PTR(index));
    if (r == 0 && search.seed_count > 0) {
        qsort(search.seeds, search.seed_count, sizeof *search.seeds, compare_seeds);
        load.filter = select_near_seeds;
        load.sink.write = find_references;
        load.progress = &progress[1];
        r = bulk_load(bulk, &load, error);
    }
    if (r < 0)
        return r;
    if (search.reference_count > 0)
        qsort(search.references, search.reference_count, sizeof *search.references,
              compare_references);
    *ret_references = STEAL_PTR(search.references);
    *ret_count = search.reference_count;
    return 0;
}

/* --- in one pass --- */

struct piece_search {
    struct model_search *shared;
    struct model_search own; /* has the seeds near the piece, and its references */
    struct search_thread thread;
};

struct model_search *model_search_new(const struct model_set *set, const struct tensor_index *index)
{
    struct model_search *search = allocate(sizeof *search);

    *search = (struct model_search){.set = set, .index = index, .lock = PTHREAD_MUTEX_INITIALIZER};
    return search;
}

void model_search_free(struct model_search *search)
{
    if (search)
        model_search_done(search);
    free(search);
}

struct piece_search *piece_search_new(struct model_search *shared)
{
    struct piece_search *search = allocate(sizeof *search);

    search->shared = shared;
    search->own = (struct model_search){
        .set = shared->set, .index = shared->index, .lock = PTHREAD_MUTEX_INITIALIZER};
    search->thread.search = &search->own;
    return search;
}

/* Adds the seeds of a piece to the sorted ones of all threads, and takes those around it. Memory is
 * saved in about its order, so few seeds have to move. */
static int exchange_seeds(struct model_search *shared, struct model_search *own,
                          const struct extent *piece)
{
    const size_t position = count_seeds_before(shared, identify_space(piece), piece->start);
    const size_t later = shared->seed_count - position, found = own->seed_count;
    const size_t first = position - MIN(position, NEAR_SEEDS);

    for (size_t i = 0; i < found; i++) {
        if (ARRAY_GROW(shared->seeds, shared->seed_count) < 0) {
            shared->seed_count = position + later;
            return -ENOMEM;
        }
        shared->seed_count++;
    }
    if (found > 0) {
        memmove(shared->seeds + position + found, shared->seeds + position,
                later * sizeof *shared->seeds);
        memcpy(shared->seeds + position, own->seeds, found * sizeof *shared->seeds);
    }
    own->seed_count = 0;
    for (size_t i = first; i < position + found + MIN(later, NEAR_SEEDS); i++) {
        if (ARRAY_GROW(own->seeds, own->seed_count) < 0)
            return -ENOMEM;
        own->seeds[own->seed_count++] = shared->seeds[i];
    }
    return 0;
}

int piece_search_run(struct piece_search *search, const struct extent *piece, const void *data,
                     const struct extent **ret_references, size_t *ret_count, struct error *error)
{
    struct model_search *own = &search->own;
    int r;

    own->seed_count = own->reference_count = 0;
    r = find_seeds(&search->thread, piece, data, error);
    if (r < 0)
        return r;
    (void)pthread_mutex_lock(&search->shared->lock);
    r = exchange_seeds(search->shared, own, piece);
    (void)pthread_mutex_unlock(&search->shared->lock);
    r = r < 0 ? report_many_matches(error) : find_references(&search->thread, piece, data, error);
    if (r < 0)
        return r;
    *ret_references = own->references;
    *ret_count = own->reference_count;
    return 0;
}

void piece_search_free(struct piece_search *search)
{
    model_search_done(&search->own);
    free(search);
}
