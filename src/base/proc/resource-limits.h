/* SPDX-License-Identifier: Apache-2.0 */
/* The resource limits of a process of any user, for which prlimit(2) would need CAP_SYS_RESOURCE.
 */
#pragma once

#include <sys/resource.h>

/* `process` is its open directory in /proc. Returns how many limits it has read, which is 0 for a
 * process that is ending, or a negative errno. */
int resource_limits_read(int process, struct rlimit ret_limits[RLIM_NLIMITS]);
