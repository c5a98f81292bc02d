/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A guard process that repairs the saved processes when CRIU is killed. Without it, the kernel lets
 * them run as they are: the thread that CRIU was working in would run on in CRIU's code and crash.
 *
 * The guard traces CRIU with PTRACE_O_TRACEEXIT. So even a killed CRIU stops once more before it
 * ends. Until then it traces the processes, and all of their threads that it has stopped stand
 * still. The guard has time to prepare. Then it lets CRIU end, and undoes what is in the undo log
 * (host/criu/inside/guard/undo-log.h).
 *
 * A second guard traces the first one in the same way. If that is killed, alone or with CRIU, the
 * second one takes its place, and finishes a repair that it has begun.
 */
#pragma once

#include <sys/types.h>

struct criu_guard {
    struct undo_log *undo_log; /* the log, shared with CRIU */
    int memory;                /* descriptor of that memory, for CRIU */
    pid_t pid;                 /* the second guard, which is the parent of the first one */
};

#define CRIU_GUARD_INIT ((struct criu_guard){.memory = -1, .pid = -1})

/* Creates the log. Processes that are forked afterwards share it. Returns 0 or a negative errno. */
int criu_guard_prepare(struct criu_guard *guard);

/* Starts both guards in the pid namespace that this process has chosen for its children, where CRIU
 * will be. Returns 0 or a negative errno. */
int criu_guard_start(struct criu_guard *guard);

/* Releases the log in this process. */
void criu_guard_done(struct criu_guard *guard);

/* Waits until the guards have repaired everything and ended. Call it when CRIU has ended. */
void criu_guard_finish(struct criu_guard *guard);
