/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that the file servers and FUSE daemons of a tree's files answer. A call that waits for one
 * ignores signals and time limits. So a leaf process asks first, before anything else touches these
 * files.
 */
#pragma once

#include "base/basic/error.h"
#include "base/proc/tree.h"

/* Errors: "file-server-hung" after `timeout_seconds`, "interrupted", "system". */
int file_servers_check(const struct process_tree *tree, unsigned timeout_seconds,
                       struct error *error);
