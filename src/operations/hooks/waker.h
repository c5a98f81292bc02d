/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The waker prepares the source of a checkpoint, and wakes it on request or when its owner has
 * ended. It is a process with a session of its own. It runs the prepare itself, so that a wake
 * never overtakes a prepare whose owner was killed. Private to src/operations/hooks.
 */
#pragma once

#include "base/basic/leaf.h"
#include "base/proc/tree.h"
#include "operations/hooks/sequence.h"

/* Everything is borrowed. */
struct waker_plan {
    const struct hooks_options *options;
    struct hook_sequence *sequence; /* its values and notes come back from the waker */
    const json_t *methods;          /* `pause` of the recipe, or NULL */
    const json_t *profile;          /* of the recipe, or NULL */
    const json_t *canary;           /* the one of the recipe that the source answers, or NULL */
    const json_t *ranks;            /* as from profile_ranks() */
    const struct process_tree *processes; /* as for crash_explain() */
    const json_t *expected;               /* from its answers before the prepare, or NULL */
    int lock; /* keeps other checkpoints away until the source is awake */
};

struct waker {
    struct waker_plan plan;
    struct leaf leaf;
    uint64_t source_start;
    size_t stopped_before; /* processes of the source that were traced or stopped at the start */
    const json_t *method;  /* whose prepare has begun, and was not undone yet; or NULL */
    bool prepared;         /* that prepare is complete */
    bool wakes;            /* waker_begin_wake() was called */
};

#define WAKER_INIT ((struct waker){.leaf = LEAF_INIT})

/* After a success, the caller ends it with waker_finish() or waker_dismiss(). Error: "system". */
int waker_start(struct waker *waker, const struct waker_plan *plan, struct error *error);

/* Runs the prepare of the first method whose routes the source has, which becomes `method`. A
 * signal does not interrupt it. Errors: "engine-unsupported", and those of hook_action_run(). */
int waker_prepare(struct waker *waker, struct error *error);

/* Returns at once. */
void waker_begin_wake(struct waker *waker);

/* Waits until the source is awake. Errors: "process-gone" if it has ended before the wake, else
 * "engine-crashed", "source-asleep", or "canary-differs" for one that is gated. If it is still
 * stopped, the waker stays until it continues. */
int waker_finish(struct waker *waker, struct error *error);

/* Ends the waker of a source that has ended. */
void waker_dismiss(struct waker *waker);

/* Does the work of a killed waker in this process. Its method is not known, so the first of
 * `methods` counts whose wake the source accepts. Errors: those of hook_action_run(). */
int waker_recover(struct hook_sequence *sequence, const json_t *methods, struct error *error);
