/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves and restores the contents of a workload's own /dev/shm: POSIX shared memory, semaphores,
 * and files that CRIU has linked there while it saves. They are stored like a tmpfs of a container
 * (host/files/rootfs.h).
 */
#pragma once

#include "base/basic/error.h"
#include "data/snapshot/snapshot.h"
#include "host/files/large-files.h"

#define SHARED_MEMORY_DIRECTORY "shm"

/* Saves everything below the directory `from` into a new directory SHARED_MEMORY_DIRECTORY in
 * `snapshot`, which is not created if there is nothing to save. The processes that use the files
 * must be frozen. Errors: "shm-save", "disk-full", and those of tree_save(). */
int shared_memory_save(int from, int snapshot, struct large_files *large, struct error *error);

/* Returns whether the snapshot has anything to restore. */
bool shared_memory_is_saved(const struct snapshot *snapshot);

/* Restores it into a new tmpfs. Errors: "shm-load", and those of tree_apply() and of the next
 * function. */
int shared_memory_load(const struct snapshot *snapshot, int mount, struct error *error);

/* The same for an older snapshot, from its open SHARED_MEMORY_DIRECTORY into the directory `to`.
 * Errors: "shm-load", "snapshot-manifest" for an invalid index. */
int shared_memory_load_index(int saved, int to, struct error *error);
