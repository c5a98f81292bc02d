/* SPDX-License-Identifier: Apache-2.0 */
/* Undoes what a CRIU that ends has left in the processes that it was saving (host/criu/guard.h). */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

struct undo_log;

/* Whether CRIU has changed anything in the processes that it has not undone. */
bool repair_is_needed(const struct undo_log *undo_log);

/* Lets CRIU end, and repairs the processes. `tracee` is CRIU, or a guard that traced CRIU and was
 * killed. The calling process has to trace it, and it is in its PTRACE_EVENT_EXIT stop. */
void repair_processes(struct undo_log *undo_log, pid_t tracee);
