/* SPDX-License-Identifier: Apache-2.0 */
/* The resource limits that CRIU has saved with each process (getrlimit(2)). CRIU ignores it if it
 * can't set one, and leaves the process with its own soft and hard limit instead. */
#pragma once

#include <sys/resource.h>

#include "base/basic/error.h"

/* Of the process that has lost most of its soft limit, or else of its hard one. */
struct lowered_limit {
    struct rlimit source, copy;
};

/* Lowers all soft and hard limits to `most`. `lowered` has to be zeroed, and stays so for resources
 * that need no change. "criu-images", "disk-full", "system". */
int criu_images_lower_limits(int directory, const rlim_t most[RLIM_NLIMITS],
                             struct lowered_limit lowered[RLIM_NLIMITS], struct error *error);
