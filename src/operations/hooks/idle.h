/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Some servers answer on their route for health while they still load. If nothing else shows that a
 * source has loaded, it is saved when it is idle (docs/reference/flag.md).
 */
#pragma once

#include "base/basic/error.h"
#include "base/basic/reporter.h"
#include "base/proc/usage.h"

/* A program that is always busy keeps its clients waiting so long, and most give up after that. */
enum { IDLE_WAIT_SECONDS = 60 };

/* In each step, the threads are looked at so many times. */
enum { IDLE_LOOKS = 5 };

/* What a workload has done in one step of the wait. */
struct idle_step {
    uint64_t msec;
    struct tree_usage used;
    unsigned working_looks; /* those with tree_has_working_thread() */
};

bool idle_step_is_busy(const struct idle_step *step);

/* Returns when a process and its descendants are idle or gone, or after `seconds` with the note
 * "source-not-ready". Errors: those of interrupt_check(). */
int idle_await(pid_t root, unsigned seconds, struct reporter *reporter, struct error *error);
