/* SPDX-License-Identifier: Apache-2.0 */
/* Copies extents of device memory from a snapshot to GPUs, with several threads, and compares each
 * with its checksum. For leaf processes only. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>

#include "bulk/bulk.h"
#include "copy/progress.h"
#include "gpumem/gpu.h"

/* An address in the memory of a GPU. `gpu`: its number in struct gpus. */
struct device_location {
    size_t gpu;
    stasis_cu_pointer pointer;
};

struct device_fill {
    const struct gpus *gpus;
    const struct bulk *bulk;
    /* Finds the location for an extent. Returns 1, 0 when the extent is not needed, or an error.
     * May wait for memory that another thread allocates, but only while `stop` is false. */
    int (*find)(void *context, const struct extent *extent, const atomic_bool *stop,
                struct device_location *ret_location, struct error *error);
    void *context;
    const struct progress *progress; /* may be NULL */
    uint64_t total;                  /* bytes in all, for the progress */

    /* The extents are in the order of processes. So they are divided into as many parts as there
     * are GPUs, and each thread begins with another part. Otherwise all threads would be busy with
     * one GPU after the other. */
    atomic_uint_least64_t next[VAULT_GPUS]; /* next extent of each part, from its beginning */
    atomic_uint threads;                    /* that have begun */
    atomic_uint_least64_t done;             /* bytes that are copied */
};

/* The function of each thread (copy/parallel.h). When the last one has returned 0, everything is on
 * the GPUs. `reports`: this thread updates the progress and checks for interrupts. */
int device_fill_thread(struct device_fill *fill, const atomic_bool *stop, bool reports,
                       struct error *error);

/* Reports, for `find`, that no process has memory for an extent. -EBADMSG "snapshot-extents". */
int device_fill_misplaced(const struct extent *extent, struct error *error);
