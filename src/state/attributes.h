/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Attributes of threads and processes that CRIU does not save and a program can notice. For a
 * thread: the processors it may run on (sched_setaffinity(2)), its timer slack (PR_SET_TIMERSLACK),
 * its time slice (sched_setattr(2)) and its I/O priority (ioprio_set(2)). For a process: which
 * memory goes into core dumps (core(5)) and the nice value of its session (sched(7)). Only values
 * that differ from those of a new process are recorded.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <sys/personality.h>
#include <sys/types.h>

#include "basic/error.h"
#include "proc/mounts.h"

/* Reads the attributes of all threads of one process. Appends [{"tid", "chosen_cpus", "slack",
 * "slice", "ioprio", "core", "session_nice"}] to `list`, with thread ids of the process's own pid
 * namespace. `mounts` are those of this process, with the control groups. */
void attributes_read(const struct mount_table *mounts, pid_t pid, json_t *list);

/* The personality(2) flags that a restore sets again. Other flags change how memory is mapped, and
 * would change what CRIU itself maps. */
#define PERSONALITY_CARRIED                                                               \
    (UNAME26 | ADDR_NO_RANDOMIZE | ADDR_COMPAT_LAYOUT | STICKY_TIMEOUTS | WHOLE_SECONDS | \
     SHORT_INODE)

/* Returns the personality(2) flags that all these processes have in common and that a process can
 * safely inherit, or 0 if they differ. */
unsigned attributes_personality(const pid_t *pids, size_t count);

/* Returns whether a process has any personality(2) flag set. */
bool attributes_has_personality(pid_t pid);

/* Applies recorded attributes to the threads of restored processes. Thread ids are those of the pid
 * namespace of the process `inside`; 0 means ours. Processors are only chosen if the restored
 * process may use all of them. Error: "attributes". */
int attributes_apply(const json_t *list, pid_t inside, struct error *error);
