/* SPDX-License-Identifier: Apache-2.0 */
/* Checks whether the memory of processes fits into the free memory of the GPUs. */
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "host/gpu/driver/device-map.h"
#include "host/gpu/driver/gpu.h"

/* How long to wait for free memory: the driver frees that of a process some time after its end. */
enum { CUDA_MEMORY_TIMEOUT_SECONDS = 3, CUDA_MEMORY_POLL_MSEC = 100 };

/* The memory that one process had on a GPU. */
struct cuda_memory_need {
    char uuid[CUDA_UUID_TEXT_SIZE]; /* of that GPU */
    uint64_t bytes;                 /* with the memory of its context */
};

/* Bytes that a process uses on a GPU (an index in `devices`); 0: none, or unknown. */
uint64_t cuda_memory_of(const struct cuda_devices *devices, pid_t pid, size_t gpu);

/* Checks that the memory of all processes together fits into the free memory of the GPUs. `map`:
 * the new GPUs (empty: the same ones). A GPU whose free memory is unknown passes. -ENOSPC
 * "cuda-gpu-full", with the processes that use its memory. */
int cuda_memory_check(const struct cuda_memory_need *needs, size_t count,
                      const struct cuda_device_map *map, const struct cuda_devices *present,
                      struct error *error);

/*
 * While a process is checkpointed, others can take the memory that it had. Driver 580 tries to
 * restore a process only once: if memory is short then, the process is lost. So the first function
 * notes what a process has before its checkpoint, and the second one waits before the restore until
 * as much is free. -ENOSPC "cuda-gpu-taken": it is not, and the process has to stay checkpointed.
 *
 * Both load NVIDIA's management library. Without it, or without a note of this process, nothing is
 * waited for.
 */
void cuda_memory_note(pid_t pid);
int cuda_memory_await(pid_t pid, struct error *error);

/* Whether cuda_memory_await() has anything to do. */
bool cuda_memory_is_noted(pid_t pid);
