/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies device memory that processes have handed over (host/gpu/memory/vault.h) to the shards of a
 * snapshot, while CUDA and CRIU save the rest. A leaf process with several threads does the work.
 * It is started before the processes stop, so that its contexts and buffers are ready in time. It
 * has duplicates of the vaults. So the memory is still there if the leaf dies.
 */
#pragma once

#include <jansson.h>
#include <sys/types.h>

#include "base/basic/cleanup.h"
#include "base/basic/reporter.h"
#include "data/bulk/writer.h"
#include "data/copy/helper.h"
#include "data/copy/progress.h"
#include "host/gpu/driver/driver-abi.h"

struct device_save;

enum { DEVICE_SAVE_PROCESSES = 200 };

/* A process that has handed over its memory. */
struct device_source {
    pid_t inner; /* its id in CRIU's pid namespace, and in the images */
    int vault;   /* borrowed */
};

/* The number of threads that the leaf has. Each writes to a shard of its own. */
unsigned device_save_threads(void);

struct device_save_options {
    const struct stasis_cu_uuid *gpus; /* the GPUs that will be needed */
    size_t gpu_count;
    const uint64_t
        *buffer_sizes; /* bytes to allocate on each (host/gpu/memory/buffer.h), or NULL */
    /* With more bytes than this that are not zero, nothing is copied: "disk-full". 0: no limit. */
    uint64_t room;
    unsigned timeout_seconds; /* see device_worker_limit() */
};

/* Makes waits for a leaf that copies device memory fail with "helper-hung" after `timeout_seconds`
 * without progress (0: never). It always gets enough time to create its contexts. */
void device_worker_limit(struct helper *worker, unsigned timeout_seconds);

/* Starts the leaf. `bulk` has to exist until the save is freed. */
int device_save_prepare(struct bulk_writer *bulk, const struct device_save_options *options,
                        struct device_save **ret_save, struct error *error);

/* Waits until the leaf is ready, so that its preparations don't prolong the time for which the
 * source is stopped. "gpu-memory-worker" or "cuda-gpu-busy": there is no GPU on which it can work.
 * "gpu-buffer-room": the buffer does not fit. */
int device_save_await_ready(struct device_save *save, struct error *error);

/* For a leaf that is ready: fails if it can't work on one of several GPUs. The copy still succeeds
 * if that GPU has no memory to copy. */
int device_save_check_gpus(const struct device_save *save, struct error *error);

/* Starts the copy. The memory was handed over, and no process writes to it. At most
 * DEVICE_SAVE_PROCESSES. */
int device_save_begin(struct device_save *save, const struct device_source *sources, size_t count,
                      struct error *error);

/* Waits until the leaf has read the memory, or has moved it to its buffer. Then the sources may
 * change it. Requires device_save_await_ready() and device_save_begin(). */
int device_save_await_read(struct device_save *save, const struct progress *progress,
                           struct error *error);

/* Waits for the end of the copy, and registers the extents in `bulk`. */
int device_save_finish(struct device_save *save, const struct progress *progress,
                       struct error *error);

/* Adds a note if the search for zeros could not run. Call it after device_save_finish(), also if
 * that has failed. */
void device_save_report_zeros(const struct device_save *save, struct reporter *reporter);

/* Describes the memory of a process for the manifest (host/gpu/memory/objects.h). NULL: the process
 * is not among the sources. */
json_t *device_save_describe(const struct device_save *save, pid_t inner);

/* The number of objects that a process may share with processes outside the sources. Call it
 * after device_save_finish(). */
uint32_t device_save_unmatched(const struct device_save *save);

/* Ends the leaf if it still works. NULL is allowed. */
void device_save_free(struct device_save *save);

DEFINE_CLEANUP(free_device_save, struct device_save *, device_save_free)
