/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The storage path (host/gpu/driver/device-path.h), for any program, with drivers that have custom
 * storage (615, CUDA 13.4). The driver maps the device memory of the process into the GPU worker,
 * which copies it to the snapshot (host/gpu/memory/storage-files.h) and back.
 *
 * From the moment when the memory is mapped until the operation is complete, it can't be cancelled.
 * Only the worker can complete it. If the worker is killed in that time, the process loses its
 * memory. So the worker prepares everything before, and only copies in that time. If the snapshot
 * can't take the bytes, it keeps them in host memory, completes the operation, and puts them back.
 *
 * Processes are copied one after the other.
 */
#pragma once

#include "host/gpu/driver/device-path.h"

extern const struct device_path_ops device_path_storage;
