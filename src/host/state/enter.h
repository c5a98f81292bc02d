/* SPDX-License-Identifier: Apache-2.0 */
/* Runs code where process ids are those of a workload's own pid namespace. */
#pragma once

#include <sys/types.h>

/* Runs `function` in a child process in the pid and mount namespaces of the process `inside`, or
 * directly if `inside` is 0. Returns its result, or a negative errno. */
int run_inside_namespaces(pid_t inside, int (*function)(void *context), void *context);

/* Opens "/" as the process `inside` sees it (0: this one), with O_PATH. Returns like open(2). */
int open_root_of(pid_t inside);
