/* SPDX-License-Identifier: Apache-2.0 */
/* The control groups of a process, in both versions of cgroups(7). */
#pragma once

#include <stdint.h>

#include "base/proc/mounts.h"

/* Reads /proc/PID/cgroup, which has a line for each hierarchy. The caller frees the text. */
int cgroups_read(pid_t pid, char **ret_text);

/* Returns the directory of a control group, by its line of /proc/PID/cgroup, such as
 * "4:memory:/path". Modifies the line. The caller frees the path. NULL: `mounts` doesn't have this
 * hierarchy. */
char *cgroup_find_directory(const struct mount_table *mounts, char *line);

/* Returns the processors that the control group of a process permits, such as "0-3,8", as the
 * kernel writes them. The caller frees the text. NULL: no control group limits them. */
char *cgroup_processors(const struct mount_table *mounts, pid_t pid);

/* How many more bytes of memory processes can get. UINT64_MAX: there is no limit. */
struct memory_left {
    uint64_t hard; /* until the kernel kills one; only this is a reason to refuse something */
    uint64_t soft; /* until it also slows them down (memory.high); buffers stay below this */
};

/* Returns what the limits of a control group, and of its parent groups, leave. Modifies the path.
 */
struct memory_left cgroup_memory_left_in(char *directory);

/* The same for all control groups of a process. */
struct memory_left cgroup_memory_left(pid_t pid);

/* The same for this process, but at most memory_available(). */
struct memory_left memory_left_to_self(void);

/* Returns its soft amount, from which buffers take their sizes. */
uint64_t memory_usable(void);

/* Returns how many more processes and threads the control group of a process permits (pids.max).
 * Its parent groups don't count. UINT64_MAX: there is no limit. */
uint64_t cgroup_tasks_left(pid_t pid);

/* Whether this process is in the same control groups as the one whose /proc/PID is open. */
bool cgroups_are_shared(int process);

/* Moves this process into the control groups of another one, so that it is accounted and limited
 * like that. `process` is a descriptor of its /proc/PID. This process may enter the cgroup
 * namespace of the host on the way. "cgroup-join", "target-gone" */
int cgroups_join(int process, struct error *error);
