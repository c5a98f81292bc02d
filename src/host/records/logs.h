/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The logs of CRIU: <state>/.logs/<label>. They are kept only after failures, and only the newest
 * ones.
 *
 * The processes that CRIU saves and restores inherit the descriptor of its log. So CRIU writes the
 * log to a directory in memory (data/snapshot/working-directory.h). Through the descriptor a
 * process can therefore reach no file of the state directory, and can't fill the disk.
 */
#pragma once

#include "base/basic/error.h"

/* Creates an empty directory for `label`, and a directory in memory for CRIU. The caller frees the
 * path of the former and closes the descriptor of the latter. `users` is the user namespace in
 * which CRIU runs, or -1. "disk-full", "image-view", and the codes of state_directory_open(). */
int logs_open(const char *state, const char *label, int users, char **ret_path, int *ret_fd,
              struct error *error);

/* Copies the logs from memory to the directory, and adds its path to the message of `failure`,
 * which may be NULL. Ignores errors. */
void logs_keep(const char *path, int fd, struct error *failure);

/* Removes the directory after a success, and its parent if that is empty. */
void logs_remove(const char *path);
