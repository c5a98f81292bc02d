/* SPDX-License-Identifier: Apache-2.0 */
/* Timers in the order in which they expire: a binary heap. Each entry knows its position in the
 * heap, so that it can be changed or removed without a search. */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* Embedded in the structure that has a time. */
struct timer_entry {
    uint64_t at;
    uint64_t order;  /* entries with the same time are in the order in which they were set */
    size_t position; /* from 1; 0: not in the heap */
};

struct timer_heap {
    struct timer_entry **entries; /* entries[0] is the first */
    size_t count, capacity;
    uint64_t next_order; /* of the next entry that is set */
};

/* Adds an entry, or changes the time of one that is in the heap. */
void timer_heap_set(struct timer_heap *heap, struct timer_entry *entry, uint64_t at);

/* Removes an entry if it is in the heap. */
void timer_heap_remove(struct timer_heap *heap, struct timer_entry *entry);

/* Returns the entry with the earliest time, or NULL when the heap is empty. */
struct timer_entry *timer_heap_first(const struct timer_heap *heap);

void timer_heap_done(struct timer_heap *heap);
