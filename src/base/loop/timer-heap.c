/* SPDX-License-Identifier: Apache-2.0 */
#include "base/loop/timer-heap.h"

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/text.h"

static bool is_before(const struct timer_entry *a, const struct timer_entry *b)
{
    return a->at != b->at ? a->at < b->at : a->order < b->order;
}

/* Positions are counted from 1, so that the parent of n is n / 2. */
static void set_position(struct timer_heap *heap, size_t position, struct timer_entry *entry)
{
    heap->entries[position - 1] = entry;
    entry->position = position;
}

static void move_up(struct timer_heap *heap, struct timer_entry *entry)
{
    size_t position = entry->position;

    while (position > 1 && is_before(entry, heap->entries[position / 2 - 1])) {
        set_position(heap, position, heap->entries[position / 2 - 1]);
        position /= 2;
    }
    set_position(heap, position, entry);
}

static void move_down(struct timer_heap *heap, struct timer_entry *entry)
{
    size_t position = entry->position, child;

    while ((child = position * 2) <= heap->count) {
        if (child < heap->count && is_before(heap->entries[child], heap->entries[child - 1]))
            child++;
        if (!is_before(heap->entries[child - 1], entry))
            break;
        set_position(heap, position, heap->entries[child - 1]);
        position = child;
    }
    set_position(heap, position, entry);
}

static void reserve_entry(struct timer_heap *heap)
{
    struct timer_entry **larger;

    if (heap->count < heap->capacity)
        return;
    heap->capacity = heap->capacity ? heap->capacity * 2 : 16;
    larger = allocate(heap->capacity * sizeof *larger);
    if (heap->count > 0)
        memcpy(larger, heap->entries, heap->count * sizeof *larger);
    free(heap->entries);
    heap->entries = larger;
}

void timer_heap_set(struct timer_heap *heap, struct timer_entry *entry, uint64_t at)
{
    entry->at = at;
    entry->order = heap->next_order++;
    if (entry->position == 0) {
        reserve_entry(heap);
        heap->count++;
        set_position(heap, heap->count, entry);
    }
    move_up(heap, entry);
    move_down(heap, entry);
}

void timer_heap_remove(struct timer_heap *heap, struct timer_entry *entry)
{
    struct timer_entry *last;
    size_t position = entry->position;

    if (position == 0)
        return;
    entry->position = 0;
    last = heap->entries[--heap->count];
    if (last == entry)
        return;
    /* The last entry takes the free position. It comes from another branch of the heap, so it may
     * have to move in either direction. */
    set_position(heap, position, last);
    move_up(heap, last);
    move_down(heap, last);
}

struct timer_entry *timer_heap_first(const struct timer_heap *heap)
{
    return heap->count > 0 ? heap->entries[0] : NULL;
}

void timer_heap_done(struct timer_heap *heap)
{
    free(heap->entries);
    *heap = (struct timer_heap){0};
}
