/* SPDX-License-Identifier: Apache-2.0 */
/* The recorder takes only a few samples of a large file, because it has to keep up with the
 * workload, and does not know which files will count. This reads the rest of those that do. */
#pragma once

#include "base/basic/error.h"

struct capture;

/* Completes the fingerprints in `capture->reads`, with the rights of the workload. Of a file that
 * the workload may not read, it leaves only the size. Call it after the model has taken its files.
 * Errors: those of workload_access_read() and helper_run(), "system". */
int capture_complete_large_reads(struct capture *capture, struct error *error);
