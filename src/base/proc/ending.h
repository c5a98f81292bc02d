/* SPDX-License-Identifier: Apache-2.0 */
/* The end of processes. A killed process remains visible until it has released its memory, which
 * can take seconds for a large one. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/proc/process.h"

/* Returns the name of a signal in the mask `pending` (proc_pid_status(5)) that asks a process to
 * end: "SIGTERM", "SIGINT" or "SIGQUIT". NULL: the mask has none of them. */
const char *termination_signal_name(uint64_t pending);

/*
 * Waits up to `timeout_msec` for any process to end, which need not be a child of the caller.
 * Returns 0 when it still runs, and 1 when it has ended but its parent has not reaped it yet.
 * `ret_status` is then the status of waitpid(2), which the kernel shows to a process that may trace
 * it (proc_pid_stat(5), field 52). -ESRCH: the process was reaped, and its status is unknown.
 */
int process_await_end(pid_t pid, int timeout_msec, int *ret_status);

/* Formats a status of waitpid(2) as "with status 7" or "by signal 9 (Killed)". The caller frees
 * it. */
char *process_end_text(int status);

/* Whether a thread is exiting or has ended. `directory` is a descriptor of /proc/PID. */
bool thread_is_exiting(int directory, pid_t tid);

/* Whether a process does not exist, or each of its threads is exiting or has SIGKILL pending
 * (proc_pid_stat(5), field 9; proc_pid_status(5)). */
bool process_is_ending(pid_t pid);

/* Whether the process still exists, and neither ends nor was killed. */
static inline bool process_runs(const struct process *process)
{
    return process_alive(process) && !process_is_ending(process->pid);
}

/* The same as process_is_ending(), with a descriptor of a mounted /proc. */
bool process_is_ending_at(int proc, pid_t pid);

/* Returns how many processes the OOM killer has ended since the boot, in any control group
 * (proc_vmstat(5)). 0 if that is unknown. */
uint64_t oom_kill_count(void);

/* Kills all processes in a mount namespace (given by its inode number) except the caller and
 * `except`, and waits up to ten seconds for them to end. `proc` is a descriptor of a /proc for the
 * caller's pid namespace. Returns how many processes the namespace had. */
unsigned mount_namespace_kill(int proc, uint64_t mount_namespace, pid_t except);
