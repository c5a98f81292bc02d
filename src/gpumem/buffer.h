/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Device memory of the worker, to which it moves data before it writes them to the snapshot. A copy
 * within a GPU is about fifty times as fast as the bus, so a source that continues does not have to
 * wait for these data. For leaf processes only.
 */
#pragma once

#include "gpumem/pieces.h"

struct device_buffer {
    const struct gpus *gpus;
    size_t count; /* it exists on the first `count` GPUs */
    stasis_cu_pointer pointers[VAULT_GPUS];
    uint64_t size; /* on each of them, a multiple of ZEROS_PIECE */
};

/* Allocates up to `size` bytes on each GPU in the list. Call it before the source is saved. Later
 * it could take memory that the driver has freed, and needs again when the source continues.
 * Errors: "gpu-buffer-room", "cuda-failed". The memory is freed when the process ends. */
int device_buffer_make(const struct gpus *gpus, uint64_t size, struct device_buffer *ret_buffer,
                       struct error *error);

/* Copies the last data of `count` objects with the given sizes into the buffer, as much as fits,
 * and sets their member `moved`. Errors: "cuda-failed". */
int device_buffer_fill(const struct device_buffer *buffer, struct device_piece *objects,
                       const uint64_t *sizes, size_t count, struct error *error);
