/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Notices a cold start that does not get ready. A wrong port or route looks like a model that is
 * still loading: nothing listens yet, internal ports are open, the answer is an error. But a
 * program that loads is busy, and one that waits for clients is idle.
 */
#pragma once

#include "programs/snapshotctl/auto/work.h"

/* What the processes of a workload have used so far. */
struct stall_usage {
    uint64_t processor_msec, bytes;
};

/* May be zeroed. */
struct stall {
    struct stall_usage usage;
    unsigned seconds, idle_seconds; /* since the start; since the workload was last busy */
};

enum { STALL_STEP_SECONDS = 5 };

/* Adds one step, and returns whether the user should learn of the wait. `looks_wrong`: the workload
 * listens on another port, or gives an answer that does not mean "still loading". */
bool stall_advance(struct stall *stall, struct stall_usage usage, bool looks_wrong);

/* Serves an attempt of auto_save() or auto_await_ready() until its workload is ready or it has
 * ended, and returns NULL. Or returns earlier, with a line that says what it waits for, which the
 * caller frees. `port`: the expected one unless the gate has another; 0: none. */
char *stall_watch(struct attempt *attempt, const struct auto_work *work, uint16_t port);
