/* SPDX-License-Identifier: Apache-2.0 */
/* How processes use their files, as /proc shows it. CRIU's images exist only after the freeze, and
 * don't say how a file is mapped. */
#pragma once

#include <jansson.h>

#include "base/proc/outputs.h"
#include "base/proc/tree.h"

enum file_use {
    FILE_USE_OPEN = 1 << 0,
    FILE_USE_READ = 1 << 1,    /* open for reading */
    FILE_USE_WRITTEN = 1 << 2, /* open for writing */
    FILE_USE_MAPPED = 1 << 3,
    FILE_USE_MAPPED_FOR_WRITING = 1 << 4,
    FILE_USE_CODE = 1 << 5,   /* mapped as code */
    FILE_USE_LEASED = 1 << 6, /* opening it sends a signal to the process */
    FILE_USE_KERNEL = 1 << 7, /* only from compiled_kernels_mark() */
};

/* Returns a new object that has the uses for each path, without deleted files and `outputs`. A
 * Python server has a thousand mapped files, so each process is read once and not for each file. */
json_t *file_uses_read(const struct process_tree *tree, const struct outputs *outputs);

/* Returns the uses of a path, or 0. */
unsigned file_uses_find(const json_t *uses, const char *path);
