/* SPDX-License-Identifier: Apache-2.0 */
/* Lists all files and directories below a directory. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

#include "base/basic/error.h"

enum {
    TREE_ENTRIES_MAXIMUM = 1024 * 1024,
    TREE_DEPTH_MAXIMUM = 32,
};

struct tree_entry {
    char *path;       /* relative to the directory */
    struct stat stat; /* st_dev is that of the top directory unless it is on another mount */
};

struct tree {
    struct tree_entry *entries; /* sorted by path (strcmp) */
    size_t count;
};

#define TREE_INIT ((struct tree){0})

/* Reads names and attributes. Never follows symbolic links. Lists mount points, but does not enter
 * them. "snapshot-read". */
int tree_read(int directory, struct tree *ret_tree, struct error *error);

/* Returns the entry with this path, or NULL. */
const struct tree_entry *tree_find(const struct tree *tree, const char *path);

void tree_done(struct tree *tree);

/* Whether the entry is a directory on the file system `device`. */
bool tree_is_directory(const struct tree_entry *entry, dev_t device);

/* Returns the disk space that all files occupy, in bytes. */
uint64_t tree_allocated(const struct tree *tree);
