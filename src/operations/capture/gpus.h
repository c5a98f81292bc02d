/* SPDX-License-Identifier: Apache-2.0 */
/* The part of a capture that deals with CUDA. The NVIDIA driver library is never loaded for a tree
 * without CUDA. */
#pragma once

#include <jansson.h>

#include "host/gpu/worker/group.h"
#include "operations/capture/preflight.h"
#include "operations/capture/source.h"

struct capture_gpus {
    struct cuda_group group; /* processes of the tree with CUDA state */
    json_t *description;     /* driver, GPUs and processes, for the manifest; NULL without CUDA */
    uint64_t memory;         /* bytes of device memory of these processes */
    /* GPUs with that memory; if the driver does not report it, all that the processes use. */
    struct stasis_cu_uuid uuids[CUDA_GPUS_MAX];
    uint64_t used[CUDA_GPUS_MAX]; /* bytes on each of them; 0: unknown */
    size_t uuid_count;
    double seconds;      /* time in the NVIDIA driver while the tree was frozen */
    bool without_worker; /* processes with the library have the path "staged" (gpu-worker.h) */
};

/* Finds the processes of the tree that have CUDA state. */
int capture_gpus_find(const struct capture_source *source, struct capture_gpus *gpus,
                      struct error *error);

/* Returns {UUID: bytes} for the tree of this process, as a new object. It is empty without CUDA, or
 * if the driver does not report the memory. */
int capture_gpus_measure(pid_t root, json_t **ret_memory, struct error *error);

/* Adds such an object from before the hook `prepare`, or NULL, to the description. */
void capture_gpus_add_awake_memory(const struct capture_gpus *gpus, const json_t *memory);

/* Describes the driver and the GPUs for the manifest, and sets the members of `preflight` that
 * concern GPUs. */
int capture_gpus_describe(struct capture_gpus *gpus, const struct capture_source *source,
                          struct preflight_request *preflight, struct error *error);

/* The ids of these processes in CRIU's pid namespace, "12,15". The caller frees the text. */
char *capture_gpus_list(const struct capture_gpus *gpus, const struct capture_source *source);

/* Checks that the device paths of locked processes are still right. If not ("gpu-memory-changed"),
 * the capture has to begin again. */
int capture_gpus_check_paths(const struct capture_gpus *gpus, struct error *error);

/* Call this after CRIU has ended with `result`. Returns `result`, unless the driver has reported an
 * error. That one is the cause, and replaces the error of CRIU. */
int capture_gpus_finish(struct capture_gpus *gpus, int result, struct error *error);

void capture_gpus_done(struct capture_gpus *gpus);
