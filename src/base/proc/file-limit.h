/* SPDX-License-Identifier: Apache-2.0 */
/* The limit of open files of this process (RLIMIT_NOFILE). */
#pragma once

#include <stdint.h>

/* Raises the soft limit to the hard one, and returns it. The usual soft limit of 1024 only protects
 * programs that use select(2). Children inherit the new limit. */
uint64_t file_limit_raise(void);

/* Returns the highest hard limit that the kernel allows (fs.nr_open), or UINT64_MAX if unknown. */
uint64_t file_limit_maximum(void);
