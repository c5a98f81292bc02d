/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Notices a cold start that does not get ready. A wrong port or route looks like a model that is
 * still loading: nothing listens yet, internal ports are open, the answer is an error. But a
 * program that loads is busy, and one that waits for clients is idle.
 */
#pragma once

#include "base/proc/usage.h"
#include "programs/snapshotctl/auto/work.h"

/* May be zeroed. */
struct stall {
    struct tree_usage usage;
    unsigned seconds, idle_seconds; /* since the start; since the workload was last busy */
};

enum { STALL_STEP_SECONDS = 5 };

/* Adds one step, and returns whether the user should learn of the wait. `looks_wrong`: the workload
 * listens on another port, or gives an answer that does not mean "still loading". */
bool stall_advance(struct stall *stall, struct tree_usage usage, bool looks_wrong);

/* After stall_advance(): replaces `reason` if it would blame the port for a start that is busy. */
void stall_excuse_busy_start(const struct stall *stall, struct error *reason);

/* Whether a wait of `seconds` for a program has ended only because its time was over, while the
 * program had not begun to serve. `status`: of its last answer, or 0. */
bool stall_has_run_out(const struct error *failure, int status, double seconds);

/* Watches a workload for up to a minute, and returns as soon as it is seen to be busy. */
bool stall_finds_busy(pid_t root);

/* Serves an attempt of auto_save() or auto_await_ready() until its workload is ready or it has
 * ended, and returns NULL. Or returns earlier, with a line that says what it waits for, which the
 * caller frees. `port`: the expected one unless the gate has another; 0: none. */
char *stall_watch(struct attempt *attempt, const struct auto_work *work, uint16_t port);
