/* SPDX-License-Identifier: Apache-2.0 */
/* GPUs, recorded in a snapshot or present on a machine. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "host/gpu/driver/driver-abi.h"

enum {
    CUDA_UUID_TEXT_SIZE = 41, /* "GPU-" and 36 characters and the final zero */
    CUDA_GPUS_MAX = 64,
    CUDA_USES_MAX = 1024,
};

struct cuda_gpu {
    char uuid[CUDA_UUID_TEXT_SIZE]; /* "GPU-01234567-89ab-cdef-0123-456789abcdef" */
    char name[STASIS_NVML_NAME_SIZE];
    uint64_t memory;      /* bytes; 0 when unknown */
    uint64_t memory_free; /* 0 when unknown */
    int minor;            /* N of /dev/nvidiaN; -1 when unknown */
    int mig;              /* 1: split into MIG instances, 0: not, -1: unknown */
    int persistence;      /* persistence mode: 1, 0, -1: unknown */
    int compute_mode;     /* STASIS_NVML_COMPUTEMODE_…; -1: unknown */
    /* Masks of other GPUs of the machine, by their index: those whose memory this one is known not
     * to reach, and those that it reaches by NVLink. */
    uint64_t unreachable, nvlinks;
};

/* A process and its memory on a GPU, with that of its context. */
struct cuda_use {
    pid_t pid;    /* id in the pid namespace of this process */
    unsigned gpu; /* index in cuda_devices.gpus */
    bool mps;     /* by way of a Multi-Process Service */
    uint64_t bytes;
};

/* The GPUs of a machine. */
struct cuda_devices {
    char driver_version[STASIS_NVML_VERSION_SIZE]; /* "580.65.06", or "" */
    size_t count;
    struct cuda_gpu gpus[CUDA_GPUS_MAX];
    /* `uses` and memory_free are valid; only the management library reports them */
    bool uses_known;
    size_t use_count;
    struct cuda_use uses[CUDA_USES_MAX];
};

/* Parses "GPU-" and 36 characters, in upper or lower case, or the 36 characters alone. -EINVAL
 * "cuda-mig" for a MIG instance, "cuda-device-map" for anything else. */
int cuda_uuid_parse(const char *text, struct stasis_cu_uuid *ret_uuid, struct error *error);
void cuda_uuid_format(const struct stasis_cu_uuid *uuid, char text[static CUDA_UUID_TEXT_SIZE]);
