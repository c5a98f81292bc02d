/* SPDX-License-Identifier: Apache-2.0 */
/* Saves device memory that is handed over by descriptor (host/gpu/memory/direct.h) and copied while
 * CUDA and CRIU save the rest. These functions do nothing if no process uses that path. */
#pragma once

#include "host/gpu/memory/save.h"

struct capture;

struct capture_device_memory {
    struct device_save *save;      /* NULL: nothing to copy */
    struct device_source *sources; /* one for each process; owns their vaults */
    pid_t *pids;                   /* pids of the same processes in our namespace */
    size_t count;
};

/* Starts the process that will copy the memory, and waits until it is ready (gpu-worker.h). Call it
 * before anything is stopped. */
int capture_device_memory_prepare(struct capture *capture, struct error *error);

/* Starts the copy, once the memory has been handed over. */
int capture_device_memory_start(struct capture *capture, struct error *error);

/* Waits until a source that continues may change its device memory again. */
int capture_device_memory_await_read(struct capture *capture, struct error *error);

/* Waits until all device memory is in the snapshot. */
int capture_device_memory_finish(struct capture *capture, struct error *error);

/* Returns the memory to a source that continues: the same memory at the same addresses. */
int capture_device_memory_return(struct capture *capture, struct error *error);

/* Call this after a failure, when CRIU has ended. Returns the memory to processes that still lack
 * it because the process that should have returned it has died. */
void capture_device_memory_recover(const struct capture *capture);

void capture_device_memory_done(struct capture_device_memory *memory);
