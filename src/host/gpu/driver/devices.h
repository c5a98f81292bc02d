/* SPDX-License-Identifier: Apache-2.0 */
/* The GPUs of this machine, and which of them a process has open. */
#pragma once

#include <stddef.h>
#include <sys/types.h>

#include "host/gpu/driver/gpu.h"

/* Lists the GPUs by NVML, or without it by /proc/driver/nvidia/gpus and cuInit. It loads the
 * vendor's libraries into this process, so call it in a leaf process. A machine without any GPU is
 * a success with count 0 if the driver confirms that. -ENOENT "cuda-driver-missing". */
int cuda_devices_read(struct cuda_devices *ret_devices, struct error *error);

/* The same in a leaf process. "cuda-worker-died" when the vendor's libraries crash there. */
int cuda_devices_probe(struct cuda_devices *ret_devices, struct error *error);

/* Removes the GPUs that a container does not have. `directory`: its /dev, which has a file nvidiaN
 * for each of its GPUs. GPUs without such a file in our own /dev are kept: nothing
 * shows whose they are.
 *
 * A privileged container has the files of all GPUs. `visible` is its NVIDIA_VISIBLE_DEVICES, or
 * NULL: a list of UUIDs or indexes removes all other GPUs, unless it names one that does not
 * exist. */
void cuda_devices_limit(struct cuda_devices *devices, int directory, const char *visible);

/* Reads UUID, model and minor number of each GPU from /proc/driver/nvidia/gpus, without any
 * library. `root`: a prefix for the path, "" for the real /proc. Returns the number of GPUs, 0
 * without such a folder. */
size_t cuda_devices_from_proc(const char *root, struct cuda_gpu gpus[static CUDA_GPUS_MAX]);

/* Lists the minor numbers N of each /dev/nvidiaN that a process has open, in ascending order.
 * `proc` is "/proc". Returns how many there are (at most `maximum`), or a negative errno. */
int cuda_process_minors(const char *proc, pid_t pid, int *minors, size_t maximum);
