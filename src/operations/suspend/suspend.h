/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Suspends a process tree: it releases its GPUs, and gets them back later. Its device memory is
 * copied to host memory or to a disk, and its CUDA state is checkpointed. The processes stay and
 * their threads run, but a thread that calls CUDA waits.
 *
 * If either operation is killed, the tree either runs, or is suspended with all its data
 * (host/records/suspensions.h).
 */
#pragma once

#include <jansson.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "base/basic/reporter.h"

/* The default is a directory in memory. */
#define SUSPEND_DIRECTORY_DEFAULT "/dev/shm"

struct suspend_request {
    const char *state;     /* directory with the state of workloads and the logs */
    const char *name;      /* name of a workload; NULL: use `pid` */
    pid_t pid;             /* root of any process tree */
    const char *directory; /* suspend: directory for the device memory; NULL: the default */
    /* Limit for work on the GPUs to finish, and for a copy that makes no progress; 0: no limit. */
    unsigned timeout_seconds;
    const char *device_map; /* resume: see host/gpu/driver/device-map.h; NULL: the same GPUs, or
                               equal ones */
    struct reporter *reporter;
};

struct suspend_result {
    char *name; /* name of the workload; NULL: the tree is no workload */
    pid_t root;
    uint64_t bytes; /* bytes of device memory, with those that the driver adds */
    double seconds;
    json_t *phases;
};

/* Suspends a process tree. The caller frees `ret_result` with suspend_result_done(). Errors:
 * "workload-suspended", "cuda-no-state", "process-stopped", "suspend-space", "cuda-lock-timeout",
 * "gpumem-…", "cuda-…", "disk-full", "helper-hung", "interrupted". */
int suspend_run(const struct suspend_request *request, struct suspend_result *ret_result,
                struct error *error);

/* Resumes a suspended process tree, which stays suspended after a failure. Errors: "not-suspended",
 * "process-stopped", "cuda-gpu-full", "cuda-gpu-missing", "cuda-…", "helper-hung", "interrupted".
 */
int resume_run(const struct suspend_request *request, struct suspend_result *ret_result,
               struct error *error);

void suspend_result_done(struct suspend_result *result);
