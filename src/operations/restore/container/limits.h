/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits what a restored process may take from other processes of the machine: resource limits,
 * priorities, and protection when memory runs out. A snapshot from another machine may have higher
 * values than the target for good reasons. So they don't make the restore fail, but are lowered to
 * those of the target.
 *
 * A soft limit is lowered only as far as its hard limit requires.
 */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "base/proc/tree.h"

/*
 * Lowers the limits of a stopped process to those of the process `like`. `favoured` means that
 * `like` may raise priorities (CAP_SYS_NICE); then they are unchanged. `ret_lowered` is whether
 * a priority has changed. Resource limits are still too high only if the images lack them:
 * restore_adapt_limits() has lowered and reported the others. Errors: "process-gone", "system".
 */
int limits_lower(pid_t pid, pid_t like, bool favoured, bool *ret_lowered, struct error *error);

/*
 * Gives the restored processes the protection that the process `like` has when memory runs out
 * (oom_score_adj). Kubernetes sets it by the memory that a pod requests, so that of the source says
 * nothing about the target. Processes that the kernel would have killed before the first one stay
 * less protected by the same amount. Error: "system".
 */
int limits_adapt_oom_adjustments(const struct process_tree *tree, pid_t like, struct error *error);
