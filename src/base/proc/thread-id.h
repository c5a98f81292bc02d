/* SPDX-License-Identifier: Apache-2.0 */
/* Translates ids of processes and threads between pid namespaces. */
#pragma once

#include <stddef.h>
#include <sys/types.h>

#include "base/basic/error.h"

enum { PID_LEVELS_MAX = 33 }; /* the kernel allows 32 nested namespaces below the initial one */

/* The ids of a task in all pid namespaces from the one of /proc down to its own. */
struct pid_levels {
    pid_t ids[PID_LEVELS_MAX];
    size_t count;
};

/* Reads the ids of a process, or of its thread `tid` if that is not 0. -ESRCH: it does not
 * exist. */
int pid_levels_of(pid_t pid, pid_t tid, struct pid_levels *ret_levels);

/* Reads the ids of the process of a pidfd. -ESRCH: it has ended, or is not visible in the pid
 * namespace of the caller. */
int pid_levels_of_pidfd(int pidfd, struct pid_levels *ret_levels);

/* Finds the id that a thread of process `pid` has in the caller's pid namespace. `tid` is its id in
 * the process's own pid namespace. -ESRCH: the process has no such thread. */
int thread_id_to_outer(pid_t pid, pid_t tid, pid_t *ret_tid);

/* Opens a pidfd. Returns it or a negative errno. */
int pidfd_of(pid_t pid);

/* Returns a duplicate of a descriptor of a process (pidfd_getfd(2)), or a negative errno. */
int process_copy_descriptor(pid_t pid, int fd);

/* Returns 1 if the process has ended (it may be a zombie), else 0. */
int pidfd_ended(int pidfd);
