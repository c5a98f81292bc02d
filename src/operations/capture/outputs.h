/* SPDX-License-Identifier: Apache-2.0 */
/* The output that a workload shares with its caller (base/proc/outputs.h) is not saved. Private to
 * src/operations/capture. */
#pragma once

#include "operations/capture/source.h"

/* Changes the images of the frozen tree so that a restore can replace that output. "criu-images",
 * "process-gone", "disk-full" and others. */
int capture_replace_outputs(const struct capture_source *source, int images, struct error *error);
