/* SPDX-License-Identifier: Apache-2.0 */
/* Restores device memory that was copied beside CUDA's checkpoint (gpumem/direct.h). It is read
 * while CRIU and CUDA restore the processes. These functions do nothing if a snapshot has none. */
#pragma once

#include "gpumem/load.h"

struct restore;

struct restore_device_memory {
    struct device_load *load; /* NULL: nothing to load */
    struct device_target *targets;
    pid_t *pids; /* pids of the same processes, once they exist */
    size_t count;
};

/* Starts to read. The device map must have been chosen. */
int restore_device_memory_start(struct restore *restore, struct error *error);

/* Finds the pids of the processes, which exist and are stopped. Error: "process-gone". */
int restore_device_memory_find(struct restore *restore, struct error *error);

/* Gives the memory to the processes. They run by now, but their calls to the GPU wait for this. */
int restore_device_memory_return(struct restore *restore, struct error *error);

void restore_device_memory_done(struct restore_device_memory *memory);
