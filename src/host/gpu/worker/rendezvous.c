/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/worker/rendezvous.h"

#include <stdlib.h>
#include <string.h>

#include "base/basic/text.h"

enum { CALLS_MAXIMUM = 4096 };

struct member {
    unsigned calls; /* that it was allowed to make since it was idle */
    bool was_busy;  /* since the last time that all idle processes could continue */
};

struct rendezvous {
    size_t count;
    bool any_calls;     /* the last answer has let a process make calls */
    unsigned overtakes; /* how often a process has submitted work that now waits for others */
    struct member members[];
};

struct rendezvous *rendezvous_new(size_t count)
{
    struct rendezvous *rendezvous = allocate(sizeof *rendezvous + count * sizeof(struct member));

    rendezvous->count = count;
    rendezvous->any_calls = true; /* nothing is known yet */
    return rendezvous;
}

void rendezvous_free(struct rendezvous *rendezvous)
{
    free(rendezvous);
}

static bool all_are_idle(const struct rendezvous *rendezvous, const bool *idle)
{
    for (size_t i = 0; i < rendezvous->count; i++) {
        if (!idle[i])
            return false;
    }
    return true;
}

/* Lets those go on that are idle and may be waited for. A process that was busy and is idle again
 * has got what it was waiting for, so it is probably not behind. Returns the number of those that
 * go on. */
static size_t let_idle_continue(struct rendezvous *rendezvous, const bool *idle, unsigned *calls)
{
    size_t continuing = 0;

    for (size_t i = 0; i < rendezvous->count; i++) {
        struct member *member = &rendezvous->members[i];

        if (!idle[i] || member->was_busy)
            continue;
        /* More each time, because there may be thousands of calls to make. But with too many it
         * gets ahead of the others, which then have to follow. So it is fewer after each time that
         * this has happened. */
        calls[i] = member->calls / (2 + rendezvous->overtakes / 2) + 1;
        if (calls[i] > CALLS_MAXIMUM)
            calls[i] = CALLS_MAXIMUM;
        member->calls += calls[i];
        continuing++;
    }
    return continuing;
}

bool rendezvous_continue(struct rendezvous *rendezvous, const bool *idle, unsigned *ret_calls)
{
    bool met = all_are_idle(rendezvous, idle);

    memset(ret_calls, 0, rendezvous->count * sizeof *ret_calls);
    if (met) {
        /* Calls that were allowed before may still be made. So they are taken back and everything
         * is checked once more. */
        met = !rendezvous->any_calls;
        rendezvous->any_calls = false;
        return met;
    }
    for (size_t i = 0; i < rendezvous->count; i++) {
        if (idle[i])
            continue;
        rendezvous->overtakes += rendezvous->members[i].calls > 0;
        rendezvous->members[i] = (struct member){.was_busy = true};
    }
    if (let_idle_continue(rendezvous, idle, ret_calls) == 0) {
        for (size_t i = 0; i < rendezvous->count; i++)
            rendezvous->members[i].was_busy = false;
        (void)let_idle_continue(rendezvous, idle, ret_calls);
    }
    rendezvous->any_calls = true;
    return false;
}
