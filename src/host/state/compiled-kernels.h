/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Libraries that an engine has compiled into one of its caches (exemptions.h). Their paths
 * stand for their sources, but each build has other bytes, and a new machine has none. So a
 * snapshot contains them whatever their age (kept-files.h). A machine that has its own build keeps
 * it, and the copy maps the saved one under an alias in the same folder.
 */
#pragma once

#include <jansson.h>

#include "base/proc/tree.h"

/* Adds FILE_USE_KERNEL to the `uses` of a tree (file-uses.h). `root`: its open "/". */
void compiled_kernels_mark(json_t *uses, const struct process_tree *tree, int root);

/* Returns the alias for an entry of the list `opened` with this path, or NULL if its folder is
 * read-only. Equal builds get equal aliases. The caller frees it. */
char *compiled_kernel_alias(int root, const char *path, const json_t *identity);
