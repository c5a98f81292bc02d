/* SPDX-License-Identifier: Apache-2.0 */
/* A process and all its descendants. */
#pragma once

#include "base/proc/process.h"

/* The maximum number of processes in a tree. More are an error ("tree-too-large"). */
#define PROCESS_TREE_MAX 16384

struct process_tree {
    struct process *processes; /* breadth first, beginning with the root */
    size_t count;
    bool settled; /* two successive reads were equal; false: processes start or end all the time */
};

#define PROCESS_TREE_INIT ((struct process_tree){0})

/* Reads the tree repeatedly until two successive reads are equal, or up to a maximum number of
 * times. The caller releases it with process_tree_done(). "process-gone": the root does not exist
 * or is a zombie. */
int process_tree_read(pid_t root, struct process_tree *ret, struct error *error);

void process_tree_done(struct process_tree *tree);

/* Continues (SIGCONT) the processes of a tree that were stopped by a signal, except for descendants
 * of the process `except`; 0: no exception. */
void process_tree_continue(pid_t root, pid_t except);

/* Whether a path in /proc belongs to a descriptor, or to a thread other than the first, of a
 * process that is or may have been in the tree. */
bool process_tree_has_inner_file(const struct process_tree *tree, const char *path);

/* Returns the process with this pid, or NULL. */
const struct process *process_tree_find(const struct process_tree *tree, pid_t pid);
