/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Device memory of the worker, to which it moves data before it writes them to the snapshot. A copy
 * within a GPU is much faster than the bus, so a source that continues does not have to
 * wait for these data. For leaf processes only.
 *
 * It does not help with a store in memory: on an H200, a process with 32 GiB stood still for 0.88 s
 * with a buffer of 16 GiB and 0.85 s without it (`tests/gpu/run.py memory`, one run).
 */
#pragma once

#include "host/gpu/memory/pieces.h"

struct device_buffer {
    const struct gpus *gpus;
    stasis_cu_pointer pointers[VAULT_GPUS];
    uint64_t sizes[VAULT_GPUS]; /* multiples of ZEROS_PIECE; 0: that GPU has none */
};

/* Allocates `size` bytes, rounded up, on one of the `gpus` of the buffer. Call it before the source
 * is saved. Later it could take memory that the driver has freed, and needs again when the source
 * continues. Errors: "gpu-buffer-room", "cuda-failed". The memory is freed when the process ends.
 */
int device_buffer_add(struct device_buffer *buffer, size_t gpu, uint64_t size, struct error *error);

/* Copies the last data of `count` objects with the given sizes into the buffer, as much as fits,
 * and sets their member `moved`. Errors: "cuda-failed". */
int device_buffer_fill(const struct device_buffer *buffer, struct device_piece *objects,
                       const uint64_t *sizes, size_t count, struct error *error);
