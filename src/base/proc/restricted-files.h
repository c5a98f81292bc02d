/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Files in /proc that give a process more if it was CRIU that opened them. The kernel checks the
 * rights for these files once, when they are opened (proc(5)). So a restore into a container does
 * not open them, and a checkpoint of a container has to refuse them. Any checkpoint refuses those
 * that their process could not open again.
 */
#pragma once

#include <stdbool.h>

#include "base/proc/descriptors.h"
#include "base/proc/tree.h"

/* Whether a file shows addresses of the kernel if it was opened with CAP_SYS_ADMIN. */
bool proc_file_shows_kernel(const char *path);

/* Whether a path may name a restricted file. That saves reading descriptors if it does not. */
bool proc_file_may_be_restricted(const char *path);

/* Whether a descriptor of `owner`, a process of `tree`, must not be restored. `contained`: the tree
 * is a container, whose copies have the capabilities of its first process. */
bool proc_file_is_restricted(const struct descriptor *descriptor, const struct process *owner,
                             const struct process_tree *tree, bool contained);
