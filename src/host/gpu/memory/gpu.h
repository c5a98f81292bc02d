/* SPDX-License-Identifier: Apache-2.0 */
/* GPUs in the worker, the process that copies device memory which other processes have handed over.
 * For leaf processes only (data/copy/helper.h). Functions fail with codes that begin with "cuda-".
 */
#pragma once

#include "base/basic/cleanup.h"
#include "data/copy/engine.h"
#include "host/gpu/driver/driver.h"
#include "host/gpu/memory/driver-functions.h"
#include "host/gpu/memory/vault.h"

struct gpu {
    struct stasis_cu_uuid uuid;
    stasis_cu_device device;
    stasis_cu_context context;
};

struct gpus {
    struct cuda_driver driver;
    struct driver_functions functions;
    struct gpu list[VAULT_GPUS];
    size_t count;
};

/* Loads the driver, and raises the limit of open files. No GPU is in the list yet. */
int gpus_open(struct gpus *ret_gpus, struct error *error);

/* Returns the number of a GPU in the list. Adds it, with a context, if it is new.
 * "cuda-gpu-missing", "gpu-memory-worker" (no room for the context), "cuda-gpu-busy". */
int gpus_require(struct gpus *gpus, const struct stasis_cu_uuid *uuid, struct error *error);

/* Maps device memory into this process, for copies. */
int gpus_map(const struct gpus *gpus, size_t gpu, stasis_cu_handle handle, uint64_t size,
             stasis_cu_pointer *ret_pointer, struct error *error);

/* Reports that a function of the driver has failed. */
int gpus_failed(const struct gpus *gpus, const char *function, stasis_cu_result result,
                struct error *error);

/* Pinned host memory, which GPUs copy from and to at full speed. It is allocated in one piece. */
struct pinned {
    char *memory;
    size_t size, used;
    bool registered; /* it was allocated here, not by the driver */
};

/* For the buffers of a copy job. Kernels can't use this memory at the same address. */
int pinned_make(const struct gpus *gpus, size_t size, struct pinned *ret_pinned,
                struct error *error);

/* For kernels, too. This takes longer. */
int pinned_make_mapped(const struct gpus *gpus, size_t size, struct pinned *ret_pinned,
                       struct error *error);
void pinned_done(const struct gpus *gpus, struct pinned *pinned);
struct copy_buffers pinned_buffers(struct pinned *pinned, size_t size, size_t maximum);
