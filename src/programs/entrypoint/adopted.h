/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the restored program among the children that this process did not start itself.
 *
 * As the first process of the container, this process inherits all orphans. CRIU creates the
 * restored program as process 1 of a new pid namespace, directly below the one of the container.
 * That distinguishes it from orphans of probes, which are in the container's own pid namespace.
 */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

/* Reads the line NSpid in the text of a proc_pid_status(5). Returns the number of nested pid
 * namespaces in which the process has an id, counted from the one of /proc; 0 if unknown.
 * `*ret_innermost` is its id in the innermost one. */
unsigned namespace_depth_from_status(const char *text, pid_t *ret_innermost);

/* Whether /proc is available, which all of this needs. */
bool adopted_is_possible(void);

/* Returns the first restored process, which may have ended already, or 0. `named`: a process id
 * from the control directory, or 0. It is preferred if it belongs to a child. */
pid_t adopted_find(pid_t named);

/* Whether a process exists in a pid namespace below this one: then a restore is in progress. */
bool adopted_restore_is_running(void);

/* Reaps orphans that have ended. Stops at the first restored process and returns it without reaping
 * it, because its exit status is still needed. Otherwise returns 0. */
pid_t adopted_reap(pid_t named);
