/* SPDX-License-Identifier: Apache-2.0 */
/* The state directory, which contains running workloads and logs. It is always on the local
 * machine. */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"

#define STATE_DIRECTORY_DEFAULT "/var/lib/stasis"

/* Returns `option` (--root, may be NULL), else $STASIS_ROOT, else the default. */
const char *state_directory(const char *option);

/*
 * Opens a directory of the state directory, such as ".workloads", and creates it if `create`. Its
 * contents decide which processes get signals and whose namespaces are entered, with the rights of
 * root. But other users may be able to write to `state`, for example if it is /tmp. So a directory
 * that belongs to another user is refused, and a symbolic link, too. Returns a descriptor. -ENOENT,
 * without an error: it does not exist, and `create` is false. "not-root", "state-owner",
 * "disk-full", "system".
 */
int state_directory_open(const char *state, const char *name, bool create, struct error *error);
