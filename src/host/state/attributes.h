/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Attributes of threads and processes that CRIU does not save and a program can notice. For a
 * thread: the processors it may run on (sched_setaffinity(2)), its timer slack (PR_SET_TIMERSLACK),
 * its time slice (sched_setattr(2)) and its I/O priority (ioprio_set(2)). For a process: which
 * memory goes into core dumps (core(5)) and the nice value of its session (sched(7)). Only values
 * that differ from those of a new process are recorded.
 */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

/* Returns the personality(2) flags that all these processes have in common and that a process can
 * safely inherit, or 0 if they differ. */
unsigned attributes_personality(const pid_t *pids, size_t count);

/* Returns whether a process has any personality(2) flag set. */
bool attributes_has_personality(pid_t pid);
