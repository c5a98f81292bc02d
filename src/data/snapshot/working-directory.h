/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A directory in memory for a program such as CRIU. It has no path, so that other users can't reach
 * it and its files are those that the program wrote. Files that are to be kept are copied at the
 * end.
 */
#pragma once

#include "base/basic/error.h"

/* Creates a directory and returns a descriptor. The directory exists until its last descriptor is
 * closed. `size` is the maximum size of all files, in the format of tmpfs(5). `users` is a user
 * namespace whose root owns the files, or -1. Requires CAP_SYS_ADMIN. "image-view",
 * "user-namespace-kernel". */
int working_directory_make(const char *size, int users, struct error *error);

/* Copies the regular files to the directory `to`, in which they must not exist yet. Ignores
 * subdirectories. "disk-full", "copy-read", "copy-write". */
int working_directory_copy(int directory, int to, struct error *error);
