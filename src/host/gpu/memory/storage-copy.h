/* SPDX-License-Identifier: Apache-2.0 */
/* Copies device memory that the driver has mapped into this process (custom storage in
 * host/gpu/driver/action.h): to a snapshot, from one, and to host memory if the snapshot can't take
 * it. For leaf processes only. */
#pragma once

#include "host/gpu/driver/device-map.h"
#include "host/gpu/memory/gpu.h"
#include "host/gpu/memory/storage-files.h"

enum { STORED_SHARDS = 4 }; /* for each process; more threads don't copy faster */

/* A context on every GPU, which the driver requires, and buffers. */
struct mapping_gpus {
    struct gpus gpus;
    struct pinned pinned;
    bool ready;
};

int mapping_gpus_open(struct mapping_gpus *gpus, struct error *error);

/* Copies of mapped memory in host memory. */
struct kept_memory {
    size_t count;
    struct kept_mapping {
        size_t gpu, size;
        char *memory;
    } list[VAULT_GPUS];
};

/* Copies everything to the shards of the writer. `ret_objects` describes it; the caller releases
 * it. */
int mappings_save(struct mapping_gpus *gpus, const struct stasis_cu_checkpoint_storage *storage,
                  pid_t inner, const struct stored_writer *writer,
                  struct device_objects *ret_objects, struct error *error);

/* Copies everything from a snapshot. `map`: the new GPUs; NULL: the same ones. */
int mappings_load(struct mapping_gpus *gpus, const struct stasis_cu_checkpoint_storage *storage,
                  pid_t inner, const struct bulk *bulk, const struct device_objects *objects,
                  const struct cuda_device_map *map, struct error *error);

/* Copy everything to host memory, and back. */
int mappings_keep(struct mapping_gpus *gpus, const struct stasis_cu_checkpoint_storage *storage,
                  struct kept_memory *ret_kept, struct error *error);
int mappings_return(struct mapping_gpus *gpus, const struct stasis_cu_checkpoint_storage *storage,
                    const struct kept_memory *kept, struct error *error);
void kept_memory_done(struct kept_memory *kept);
