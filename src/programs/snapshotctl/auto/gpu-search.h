/* SPDX-License-Identifier: Apache-2.0 */
/* Engines that search for GPUs only when they start, and serve on the processor if that fails: the
 * member `findsGpusOnce` of a profile. */
#pragma once

#include <jansson.h>
#include <sys/types.h>

#include "base/basic/error.h"

/* Refuses such an engine if it may use a GPU and has found none: a new start may succeed, but a
 * copy never searches again. `root`: the first process of a workload that is ready. `profile` may
 * be NULL. Errors: "engine-unsupported", and those of cuda_devices_probe() and of reading /proc. */
int gpu_search_check(const json_t *profile, pid_t root, struct error *error);
