/* SPDX-License-Identifier: Apache-2.0 */
/* The arguments and variables of a workload. action.h has the functions for other folders. */
#pragma once

#include <jansson.h>
#include <sys/types.h>

/* Returns the strings in "cmdline" or "environ" of a process, with their bytes unchanged. The array
 * is empty if the file can't be read. A new reference. */
json_t *process_strings_read(pid_t pid, const char *file);

/* The last process of a tree that has this argument, or else its root. */
pid_t process_with_argument(pid_t root, const char *argument);
