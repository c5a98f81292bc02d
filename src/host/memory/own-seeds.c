/* SPDX-License-Identifier: Apache-2.0 */
#include "host/memory/own-seeds.h"

#include <stdlib.h>
#include <string.h>

/* A seed of the system looks like any later state, so the way back needs a limit. */
enum {
    TWISTS_OF_ONE = 1 << 17, /* 40 million calls of random() */
    TWISTS_OF_ALL = 1 << 21,
};

/* The first word of a new state is not part of its sequence. */
static int compare_sequences(const struct twister *a, const struct twister *b)
{
    return memcmp(a->values + 1, b->values + 1, sizeof *a - sizeof *a->values);
}

static int compare_python_states(const void *a, const void *b)
{
    const struct python_state *x = a, *y = b;

    return compare_sequences(&x->generator.state, &y->generator.state);
}

static int compare_with_python_state(const void *key, const void *element)
{
    return compare_sequences(key, &((const struct python_state *)element)->generator.state);
}

/* Returns how many states from `first` on have the same words. */
static size_t count_equal_states(const struct python_state *first, const struct python_state *end)
{
    size_t count = 1;

    while (first + count < end && compare_python_states(first, first + count) == 0)
        count++;
    return count;
}

/* Walks back from one state, and marks the others that it meets. Counts `twists` down. */
static enum seed_origin follow_back(struct python_state *states, size_t count,
                                    const struct python_state *from, size_t *twists)
{
    struct twister state = from->generator.state;
    enum seed_origin origin = SEEDED_BY_SYSTEM;

    while (!twister_has_short_seed(&state)) {
        struct python_state *met;

        if (*twists == 0)
            return origin;
        --*twists;
        twister_undo(&state);
        met = bsearch(&state, states, count, sizeof *states, compare_with_python_state);
        if (met && met->origin != SEEDED_BY_PROGRAM)
            origin = met->origin = COPIED_FROM_ANOTHER;
    }
    return SEEDED_BY_PROGRAM;
}

/* Equal states get equal new ones, which keeps them in step if they have drawn equally much. */
static bool are_in_step(const struct python_state *equal, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (equal[i].origin == COPIED_FROM_ANOTHER ||
            equal[i].generator.used != equal->generator.used ||
            (equal[i].generator.twisting && count > 1))
            return false;
    }
    return true;
}

void own_seeds_find(struct python_state *states, size_t count)
{
    struct python_state *end = states + count;
    size_t walks = 0, left = TWISTS_OF_ALL, equal;

    if (count == 0)
        return;
    qsort(states, count, sizeof *states, compare_python_states);
    for (struct python_state *at = states; at < end; at += count_equal_states(at, end))
        walks += !twister_is_new(&at->generator.state);
    for (struct python_state *at = states; at < end; at += count_equal_states(at, end)) {
        const size_t share =
            twister_is_new(&at->generator.state) || walks == 0 ? 0 : left / walks--;
        size_t twists = share < TWISTS_OF_ONE ? share : TWISTS_OF_ONE;
        enum seed_origin origin;

        left -= twists;
        origin = follow_back(states, count, at, &twists);
        left += twists;
        if (origin != SEEDED_BY_SYSTEM)
            at->origin = origin;
    }
    for (struct python_state *at = states; at < end; at += equal) {
        equal = count_equal_states(at, end);
        if (at->origin != SEEDED_BY_PROGRAM && !are_in_step(at, equal))
            at->origin = COPIED_FROM_ANOTHER;
        for (size_t i = 1; i < equal; i++)
            at[i].origin = at->origin;
    }
}
