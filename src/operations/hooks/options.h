/* SPDX-License-Identifier: Apache-2.0 */
/* What the caller of a checkpoint or restore says about hooks, and learns of them
 * (docs/reference/engines.md).
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "base/basic/error.h"
#include "host/engine/profile.h"

enum hooks_stage {
    /* Of a checkpoint: */
    HOOKS_READY,  /* the source could serve; it is warmed up next */
    HOOKS_WARM,   /* the source is ready and warm; it is prepared and saved next */
    HOOKS_WAKING, /* it runs, and is not frozen again. Comes like the next one */
    HOOKS_AWAKE,  /* it serves again, after a success or a failure. The snapshot may be incomplete.
                     Comes in the process that has woken it, which may have outlived the caller */
    /* Of a restore whose snapshot has hooks: */
    HOOKS_EXPECTED, /* nothing is changed yet. The copy will be ended unless HOOKS_PASSED follows */
    HOOKS_RUNNING,  /* the copy runs; it is woken and asked next */
    HOOKS_PASSED,   /* the restore has succeeded */
};

/* Everything is borrowed, and may be zero. */
struct hooks_options {
    struct engine_choice engine;           /* of a checkpoint */
    const json_t *arguments, *environment; /* as in struct hook_target */
    bool skip_canary;
    bool is_fresh; /* the source has had no traffic */
    bool is_gated; /* and gets none before HOOKS_AWAKE, which a wrong answer therefore prevents */
    bool awaits_idle; /* after `ready`, unless the recipe has a warm-up or a canary (idle.h) */
    bool notes_waits; /* somebody watches, and wants to know why the source is not ready */
    hook_attempt_observer *on_ready_attempt; /* for the actions of `ready` */
    /* `pid` and `inner_pid`: the first process of the copy, from HOOKS_RUNNING on. */
    void (*on_stage)(void *context, enum hooks_stage stage, pid_t pid, pid_t inner_pid);
    /* May refuse to go on with this recipe (profile_recipe()): when a source is warm, before it is
     * asked the canary, and before a restore changes anything. */
    int (*admit)(void *context, const json_t *recipe, struct error *error);
    void *context;
    /* Stays open until the source is awake, also if the caller is killed. It is the only descriptor
     * that `on_stage` can use at HOOKS_AWAKE. */
    const int *kept_fd;
};
