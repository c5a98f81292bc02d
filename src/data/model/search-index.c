/* SPDX-License-Identifier: Apache-2.0 */
#include "data/model/search-index.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "data/copy/engine.h"
#include "data/copy/helper.h"
#include "data/copy/thread-pool.h"
#include "data/format/extents.h"
#include "data/model/listing.h"

enum {
    PAGE = EXTENT_ALIGNMENT,
    STEP = 8, /* between the positions in a window */
    POSITIONS = PAGE / STEP,
    FINGERPRINT_STEPS = 8,
    SLOTS_OF_WINDOW = 2 * POSITIONS, /* 8 KiB */

    INTERVAL_MINIMUM = 128 << 10,
    INTERVALS_MAXIMUM = 16384, /* a larger model has longer ones */
    FEW_TENSORS = 8192,        /* with more, a short one has a window only at its start */
    WINDOWS_MAXIMUM = 1 << 18, /* further tensors are found only as neighbours of others */
};

struct tensor_index {
    const struct model_set *set;
    struct tensor_hit *windows; /* the first position of each */
    size_t window_count;
    atomic_size_t next_window;
    /* A hash table with linear probing. A slot has the lower half of a fingerprint, and below it
     * the number of a position plus 1. 0: free. */
    _Atomic uint64_t *slots;
    uint64_t slot_count;
};

int model_file_read_range(const struct model_file *file, uint64_t offset, void *buffer,
                          size_t length, struct error *error)
{
    uint64_t position = offset;
    int r = file_read_counted(file->fd, buffer, length, offset, &position);

    if (r < 0)
        return error_set(error, "model-changed", r, "Can't read byte %ju of the model file '%s'",
                         (uintmax_t)position, file->path);
    return 0;
}

/* Returns false for one repeated value, such as zeros, which says nothing about its origin. */
static bool take_fingerprint(const void *data, uint64_t *ret_fingerprint)
{
    uint64_t values[FINGERPRINT_STEPS], sum = 0, differences = 0;

    memcpy(values, data, sizeof values);
    for (size_t i = 0; i < FINGERPRINT_STEPS; i++) {
        sum = (sum ^ values[i]) * UINT64_C(0x9e3779b97f4a7c15);
        sum ^= sum >> 29;
        differences |= values[i] ^ values[0];
    }
    *ret_fingerprint = sum;
    return differences != 0;
}

static uint64_t choose_first_slot(const struct tensor_index *index, uint64_t fingerprint)
{
    return (fingerprint >> 32) * index->slot_count >> 32;
}

static uint64_t choose_next_slot(const struct tensor_index *index, uint64_t slot)
{
    return slot + 1 < index->slot_count ? slot + 1 : 0;
}

/* A fingerprint has one slot however often it occurs, so common bytes make no long chains. It leads
 * to the first of its windows. */
static void insert_fingerprint(struct tensor_index *index, uint64_t fingerprint, uint64_t position)
{
    const uint64_t entry = fingerprint << 32 | (position + 1);

    for (uint64_t slot = choose_first_slot(index, fingerprint);;
         slot = choose_next_slot(index, slot)) {
        uint64_t found = 0;

        do {
            if (atomic_compare_exchange_strong(&index->slots[slot], &found, entry))
                return;
        } while (found >> 32 == entry >> 32 && found > entry);
        if (found >> 32 == entry >> 32)
            return;
    }
}

bool tensor_index_find(const struct tensor_index *index, const void *page,
                       struct tensor_hit *ret_hit)
{
    uint64_t fingerprint;

    if (!take_fingerprint(page, &fingerprint))
        return false;
    for (uint64_t slot = choose_first_slot(index, fingerprint);;
         slot = choose_next_slot(index, slot)) {
        const uint64_t entry = atomic_load_explicit(&index->slots[slot], memory_order_relaxed);
        const uint32_t position = (uint32_t)entry - 1;

        if (entry == 0)
            return false;
        if (entry >> 32 != (uint32_t)fingerprint)
            continue;
        *ret_hit = index->windows[position / POSITIONS];
        ret_hit->offset += (uint64_t)(position % POSITIONS) * STEP;
        return true;
    }
}

static int index_window(struct tensor_index *index, size_t number, struct error *error)
{
    const struct tensor_hit *window = &index->windows[number];
    const uint64_t last = window->tensor->offset + window->tensor->length - PAGE - window->offset;
    const size_t count = MIN(last / STEP + 1, POSITIONS);
    uint64_t values[POSITIONS + FINGERPRINT_STEPS], fingerprints[POSITIONS];
    bool telling[POSITIONS];
    int r = model_file_read_range(&index->set->files[window->file], window->offset, values,
                                  (count - 1 + FINGERPRINT_STEPS) * STEP, error);

    if (r < 0)
        return r;
    /* The table is larger than the processor's cache, and each insertion would wait for memory. */
    for (size_t i = 0; i < count; i++) {
        telling[i] = take_fingerprint(values + i, &fingerprints[i]);
        __builtin_prefetch((const void *)&index->slots[choose_first_slot(index, fingerprints[i])]);
    }
    for (size_t i = 0; i < count; i++) {
        if (telling[i])
            insert_fingerprint(index, fingerprints[i], number * POSITIONS + i);
    }
    return 0;
}

static int index_windows(void *context, unsigned thread, const atomic_bool *stop,
                         struct error *error)
{
    struct tensor_index *index = context;
    size_t next;
    int r = 0;

    while (r == 0 && !atomic_load(stop) &&
           (next = atomic_fetch_add(&index->next_window, 1)) < index->window_count) {
        r = thread == 0 ? interrupt_check(error) : 0;
        if (r == 0)
            r = index_window(index, next, error);
    }
    return r;
}

/* Spreads `count` windows over a tensor. The pages that begin in the last one end with it. */
static int add_tensor_windows(struct tensor_index *index, uint32_t file,
                              const struct tensor_range *tensor, uint64_t count)
{
    const uint64_t room = tensor->length - MIN(tensor->length, UINT64_C(2) * PAGE);
    uint64_t distance;

    count = tensor->length < PAGE ? 0 : MIN(count, room / PAGE + 1);
    distance = count > 1 ? room / (count - 1) / STEP * STEP : 0;
    for (uint64_t i = 0; i < count && index->window_count < WINDOWS_MAXIMUM; i++) {
        if (ARRAY_GROW(index->windows, index->window_count) < 0)
            return -ENOMEM;
        index->windows[index->window_count++] =
            (struct tensor_hit){file, tensor->offset + i * distance, tensor};
    }
    return 0;
}

static int choose_windows(struct tensor_index *index)
{
    const struct model_set *set = index->set;
    const uint64_t interval =
        MAX(model_set_tensor_bytes(set) / INTERVALS_MAXIMUM, (uint64_t)INTERVAL_MINIMUM);
    size_t tensors = 0;
    int r = 0;

    for (size_t i = 0; i < set->count; i++)
        tensors += set->files[i].tensor_count;
    /* Of two forms of the same weights, that of the last file comes first (model_set_last_form()).
     */
    for (size_t n = 0; n < 2 * set->count; n++) {
        const uint32_t i = (uint32_t)(n % set->count);

        if ((model_file_is_consolidated(set->files[i].path) == model_set_last_form(set)) !=
            (n < set->count))
            continue;
        for (size_t k = 0; r == 0 && k < set->files[i].tensor_count; k++) {
            const struct tensor_range *tensor = &set->files[i].tensors[k];

            r = add_tensor_windows(index, i, tensor,
                                   tensor->length / interval + (tensors <= FEW_TENSORS ? 2 : 1));
        }
    }
    return r;
}

int tensor_index_new(const struct model_set *set, struct tensor_index **ret_index,
                     struct error *error)
{
    CLEANUP(free_tensor_index) struct tensor_index *index = allocate(sizeof *index);
    int r;

    index->set = set;
    r = choose_windows(index);
    index->slot_count = index->window_count * SLOTS_OF_WINDOW + 1;
    index->slots = r < 0 ? NULL : helper_memory(index->slot_count * sizeof *index->slots);
    if (!index->slots)
        return error_set(error, "out-of-memory", ENOMEM, "No memory for an index of the tensors");
    *ret_index = STEAL_PTR(index);
    return 0;
}

int tensor_index_fill(struct tensor_index *index, struct error *error)
{
    return parallel_run(copy_threads(0), index_windows, index, error);
}

void tensor_index_free(struct tensor_index *index)
{
    if (!index)
        return;
    free(index->windows);
    helper_memory_free((void *)index->slots, index->slot_count * sizeof *index->slots);
    free(index);
}
