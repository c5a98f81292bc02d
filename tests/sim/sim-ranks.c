/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ranks of collective operations that are captured at any moment (host/gpu/worker/rendezvous.h).
 * Each world has its own order of operations, groups, calls in between, and failures. Whatever
 * happens, no rank waits for ever, all of them run on or all are saved, and the results are those
 * of a world without captures.
 */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/text.h"
#include "host/gpu/worker/rendezvous.h"
#include "worlds.h"

enum {
    RANKS_MAX = 8,
    OPERATIONS = 800,
    AHEAD_MAX = 8,
    /* With about 5 ms for each step this is the time limit of a checkpoint. */
    STEPS_MAX = 2000,
    PROGRESS_MAX = 60, /* operations during a capture */
};

enum grouping { ALL, PAIRS_AND_ALL, ANY, GROUPINGS };

struct rank {
    unsigned next;          /* operation that it submits next, if it takes part */
    unsigned calls_between; /* until then */
    unsigned submitted[AHEAD_MAX], submitted_count;
    bool waits; /* inside a call, until its GPU has done everything */
    uint64_t result;
};

struct world {
    uint64_t seed, random;
    struct {
        uint64_t now_usec;
    } clock; /* number of calls */
    enum grouping grouping;
    unsigned count, calls_maximum, ahead;
    unsigned members[OPERATIONS]; /* masks of ranks */
    struct rank ranks[RANKS_MAX];
};

static unsigned choose(struct world *world, unsigned below)
{
    world->random ^= world->random << 13;
    world->random ^= world->random >> 7;
    world->random ^= world->random << 17;
    return (unsigned)((world->random >> 11) % below);
}

/* --- operations --- */

static void add_group(struct world *world, unsigned *count, unsigned members)
{
    if (*count < OPERATIONS)
        world->members[(*count)++] = members;
}

static void plan_operations(struct world *world)
{
    const unsigned all = (1U << world->count) - 1;
    unsigned count = 0;

    while (count < OPERATIONS) {
        if (world->grouping == ANY) {
            unsigned members = choose(world, all + 1);

            if ((members & (members - 1)) != 0) /* at least two */
                add_group(world, &count, members);
        } else if (world->grouping == ALL || choose(world, 10) == 0) {
            add_group(world, &count, all);
        } else {
            for (unsigned first = 0; first + 1 < world->count; first += 2)
                add_group(world, &count, 3U << first);
        }
    }
}

static uint64_t next_result(uint64_t result, unsigned operation, unsigned members)
{
    return result * UINT64_C(0x9e3779b97f4a7c15) + operation * 31 + members;
}

static uint64_t expected_result(const struct world *world, unsigned rank)
{
    uint64_t result = rank;

    for (unsigned i = 0; i < OPERATIONS; i++) {
        if (world->members[i] >> rank & 1)
            result = next_result(result, i, world->members[i]);
    }
    return result;
}

static bool is_first(const struct rank *rank, unsigned operation)
{
    return rank->submitted_count > 0 && rank->submitted[0] == operation;
}

/* An operation is done when it is the first one on the GPUs of all its ranks. */
static bool run_operation(struct world *world, unsigned operation)
{
    unsigned members = world->members[operation];

    for (unsigned i = 0; i < world->count; i++) {
        if ((members >> i & 1) && !is_first(&world->ranks[i], operation))
            return false;
    }
    for (unsigned i = 0; i < world->count; i++) {
        struct rank *rank = &world->ranks[i];

        if (!(members >> i & 1))
            continue;
        rank->result = next_result(rank->result, operation, members);
        rank->submitted_count--;
        memmove(rank->submitted, rank->submitted + 1,
                rank->submitted_count * sizeof rank->submitted[0]);
    }
    return true;
}

static void run_gpus(struct world *world)
{
    bool any = true;

    while (any) {
        any = false;
        for (unsigned i = 0; i < world->count; i++) {
            while (world->ranks[i].submitted_count > 0 &&
                   run_operation(world, world->ranks[i].submitted[0]))
                any = true;
        }
    }
    for (unsigned i = 0; i < world->count; i++)
        world->ranks[i].waits = world->ranks[i].waits && world->ranks[i].submitted_count > 0;
}

/* --- the program of a rank --- */

static void skip_operations_of_others(const struct world *world, unsigned index, struct rank *rank)
{
    while (rank->next < OPERATIONS && !(world->members[rank->next] >> index & 1))
        rank->next++;
}

static bool can_call(const struct world *world, unsigned index)
{
    return !world->ranks[index].waits && world->ranks[index].next < OPERATIONS;
}

static void call_driver(struct world *world, unsigned index)
{
    struct rank *rank = &world->ranks[index];

    world->clock.now_usec++;
    if (rank->calls_between > 0) {
        rank->calls_between--;
        return;
    }
    if (rank->submitted_count == world->ahead || choose(world, 20) == 0) {
        rank->waits = true;
    } else {
        rank->submitted[rank->submitted_count++] = rank->next++;
        skip_operations_of_others(world, index, rank);
        rank->calls_between = choose(world, world->calls_maximum + 1);
    }
    run_gpus(world);
}

static void run_freely(struct world *world, unsigned calls)
{
    while (calls-- > 0) {
        unsigned index = choose(world, world->count);

        if (can_call(world, index))
            call_driver(world, index);
    }
}

static void run_to_the_end(struct world *world)
{
    bool any = true;

    while (any) {
        any = false;
        for (unsigned i = 0; i < world->count; i++) {
            if (can_call(world, i)) {
                call_driver(world, i);
                any = true;
            }
        }
    }
    for (unsigned i = 0; i < world->count; i++) {
        must(world, world->ranks[i].next == OPERATIONS);
        must(world, world->ranks[i].submitted_count == 0 && !world->ranks[i].waits);
        must(world, world->ranks[i].result == expected_result(world, i));
    }
}

/* --- captures --- */

/* Makes the calls that are allowed, in any order. Some ranks are slow, and don't make all. */
static void make_calls(struct world *world, unsigned *calls)
{
    for (unsigned tries = 0; tries < 50000; tries++) {
        unsigned index = choose(world, world->count);
        bool any = false;

        if (calls[index] > 0 && can_call(world, index)) {
            call_driver(world, index);
            calls[index]--;
        }
        for (unsigned i = 0; i < world->count; i++)
            any = any || (calls[i] > 0 && can_call(world, i));
        if (!any || choose(world, 2000) == 0)
            return;
    }
}

static void look_at_ranks(const struct world *world, bool *idle)
{
    for (unsigned i = 0; i < world->count; i++)
        idle[i] = !world->ranks[i].waits && world->ranks[i].submitted_count == 0;
}

/* The operation that the rank which is furthest will submit next. */
static unsigned find_furthest(const struct world *world)
{
    unsigned furthest = 0;

    for (unsigned i = 0; i < world->count; i++) {
        if (world->ranks[i].next > furthest)
            furthest = world->ranks[i].next;
    }
    return furthest;
}

/* Returns whether all ranks have met. If not, something has failed, or the time is over. */
static bool capture(struct world *world, bool may_fail)
{
    struct rendezvous *rendezvous = rendezvous_new(world->count);
    unsigned calls[RANKS_MAX] = {0}, left[RANKS_MAX] = {0},
             fails_at = may_fail ? choose(world, 40) : STEPS_MAX;
    unsigned furthest = find_furthest(world);
    bool idle[RANKS_MAX], met = false;

    for (unsigned step = 0; !met && step < STEPS_MAX && step != fails_at; step++) {
        make_calls(world, calls);
        look_at_ranks(world, idle);
        memcpy(left, calls, sizeof left);
        met = rendezvous_continue(rendezvous, idle, calls);
    }
    rendezvous_free(rendezvous);
    /* Otherwise a checkpoint would not succeed. Groups without any order are not promised. */
    must(world, met || may_fail || world->grouping == ANY);
    /* They have not just run on until their programs have ended. */
    must(world, world->grouping == ANY || find_furthest(world) - furthest <= PROGRESS_MAX);
    if (met)
        make_calls(world, left); /* nothing has taken them back */
    look_at_ranks(world, idle);
    for (unsigned i = 0; met && i < world->count; i++)
        must(world, idle[i]);
    return met;
}

static void run(uint64_t seed)
{
    struct world *world = allocate(sizeof *world);
    struct rank saved[RANKS_MAX];

    world->seed = seed;
    world->random = seed * UINT64_C(0x9e3779b97f4a7c15) + 1;
    world->grouping = (enum grouping)choose(world, GROUPINGS);
    world->count = 2 + choose(world, RANKS_MAX - 1);
    if (world->grouping == PAIRS_AND_ALL)
        world->count &= ~1U;
    world->ahead = 1 + choose(world, AHEAD_MAX);
    world->calls_maximum = choose(world, 2) ? 5 : 300;
    plan_operations(world);
    for (unsigned i = 0; i < world->count; i++) {
        world->ranks[i].result = i;
        skip_operations_of_others(world, i, &world->ranks[i]);
    }
    for (unsigned captures = 0; captures < 4; captures++) {
        run_freely(world, choose(world, 20000));
        if (!capture(world, choose(world, 2) == 0))
            continue;
        memcpy(saved, world->ranks, sizeof saved);
        run_freely(world, choose(world, 5000));
        if (choose(world, 2) == 0) /* the source has ended, and is restored */
            memcpy(world->ranks, saved, sizeof saved);
    }
    run_to_the_end(world);
    free(world);
}

int main(int count, char **arguments)
{
    return worlds_main(count, arguments, run);
}
