/* SPDX-License-Identifier: Apache-2.0 */
/* Restores what the processes need in the file system (capture/files.h). Private to src/restore. */
#pragma once

#include "restore/steps.h"

/* Creates missing files below `root`, the "/" of the processes, before CRIU runs. Records them in
 * `restore->kept` for kept_files_remove(). */
int restore_missing_files(struct restore *restore, int root,
                          const struct rootfs_apply_options *options, struct error *error);

/* Checks that the present files have not changed (state/kinds.h). Errors: "file-changed",
 * "output-changed". */
int restore_compare_files(const struct restore *restore, struct error *error);

/* Lets CRIU accept present files of another size, as far as the request allows it. */
int restore_accept_sizes(const struct restore *restore, struct error *error);
