/* SPDX-License-Identifier: Apache-2.0 */
/* Restores what the processes need in the file system (capture/files.h). Private to src/restore. */
#pragma once

#include "restore/steps.h"

/* Creates missing files below `root`, the "/" of the processes, before CRIU runs. Records them in
 * `restore->kept` for restore_remove_files(). */
int restore_missing_files(struct restore *restore, int root,
                          const struct rootfs_apply_options *options, struct error *error);

/* Removes the created files after a failure. */
void restore_remove_files(const struct restore *restore, int root);

/* Restores the other names of unix sockets, once the processes exist and before they run.
 * `namespace_pid` is a process with their view of the file system; 0 means ours. */
int restore_link_sockets(const struct restore *restore, pid_t namespace_pid,
                         const struct credentials *creator, struct error *error);

/* Checks that the files which the processes had open below `root` have not changed
 * (state/file-identity.h). "file-changed", "output-changed". */
int restore_compare_files(const struct restore *restore, int root, bool append_output,
                          struct error *error);
