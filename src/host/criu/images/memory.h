/* SPDX-License-Identifier: Apache-2.0 */
/* The memory of a process in CRIU's images. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"

struct criu_memory_area {
    uint64_t start, end;
    uint64_t address; /* where `start` is while the area is filled */
    bool shared;      /* shared anonymous memory or a memfd, which CRIU creates for the restore */
    bool wiped_in_children; /* by MADV_WIPEONFORK; not droppable memory, which is not saved */
};

/*
 * The writable memory of a process without files, in ascending order. Contents may be written there
 * while CRIU still controls the process: CRIU's own code and data are elsewhere. `process`: its id
 * in the snapshot's pid namespace. The caller frees the array. "criu-images", "out-of-memory".
 */
int criu_images_writable_memory(int directory, pid_t process, struct criu_memory_area **ret_areas,
                                size_t *ret_count, struct error *error);

/* The same without shared memory, but with private mappings of files. */
int criu_images_private_memory(int directory, pid_t process, struct criu_memory_area **ret_areas,
                               size_t *ret_count, struct error *error);

/* Whether such areas have all `size` bytes from `start`. */
bool criu_memory_contains(const struct criu_memory_area *areas, size_t count, uint64_t start,
                          size_t size);

/*
 * Adds what CRIU before 4.2 overlooks: memory that the kernel wipes in children (MADV_WIPEONFORK)
 * or may drop (MAP_DROPPABLE). Random number generators have their state there, so several
 * processes would get the same numbers. `pid` is the saved process, which is stopped, and `process`
 * its id in the snapshot's pid namespace. "criu-images", "process-unreadable", "system".
 */
int criu_images_fix_wiped_memory(int directory, pid_t process, pid_t pid, struct error *error);
