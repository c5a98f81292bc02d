/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Interruption by a signal or a time limit. Neither ends the program at once: work that takes long
 * calls interrupt_check() between its steps, and on an error undoes what it has done so far.
 */
#pragma once

#include <stdint.h>

#include "base/basic/error.h"

/* From now on the first SIGINT, SIGTERM or SIGHUP is only recorded. A second signal of the same
 * kind ends the program. SIGPIPE and SIGXFSZ no longer do. */
void interrupt_catch(void);

/* Whether SIGHUP is ignored, as under nohup(1). interrupt_catch() leaves it so. */
bool interrupt_ignores_hangup(void);

/* Call it when only output is left, whose reader may be stalled. An earlier or later signal then
 * ends the program after three seconds, unless it has exited with its own status by then. */
void interrupt_finish(void);

/* Returns the time by which the work has to be finished (clock_now_usec). It is called again when
 * that time has passed, so that work which makes progress can get more time. */
typedef uint64_t interrupt_limit(void *context);

/* Sets the time limit that interrupt_check() enforces; NULL removes it. Leaf processes
 * (base/basic/leaf.h) start without a limit. */
void interrupt_set_limit(interrupt_limit *limit, void *context);

/* Sets a fixed time limit for a restore, from now on; 0 removes it. Only this process enforces it.
 */
void interrupt_set_timeout(unsigned seconds);

/* Lets interrupt_check() call a function, in this process only. All long waits check regularly, so
 * a display can show the time without a thread. NULL removes it. */
void interrupt_set_tick(void (*function)(void *context), void *context);

/* Returns the number of the recorded signal, or 0. */
int interrupt_recorded(void);

/* Forgets a recorded signal. For a child process that undoes interrupted work, and must not be
 * interrupted itself by the signal that its parent received. */
void interrupt_forget(void);

/* Returns 0, or the error "interrupted" (-EINTR) after a signal, or "frozen-too-long" or
 * "restore-timeout" after a time limit. */
int interrupt_check(struct error *error);

/* A descriptor for poll(2) that is readable once a signal was recorded. A signal that arrives just
 * before the wait is therefore not missed. Callers neither read nor close it. -1 before
 * interrupt_catch(). */
int interrupt_fd(void);
