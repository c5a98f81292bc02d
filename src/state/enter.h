/* SPDX-License-Identifier: Apache-2.0 */
/* Runs code where process ids are those of a workload's own pid namespace. */
#pragma once

#include <sys/types.h>

/* Runs `function` in a child process in the pid and mount namespaces of the process `inside`, or
 * directly if `inside` is 0. Returns its result, or a negative errno. */
int run_inside_namespaces(pid_t inside, int (*function)(void *context), void *context);
