/* SPDX-License-Identifier: Apache-2.0 */
/* Copies extents of device memory from a snapshot to GPUs, with several threads, and compares each
 * with its checksum. For leaf processes only. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>

#include "data/bulk/load.h"
#include "data/copy/progress.h"
#include "host/gpu/memory/gpu.h"

/* An address in the memory of a GPU. `gpu`: its number in struct gpus. */
struct device_location {
    size_t gpu;
    stasis_cu_pointer pointer;
};

struct device_fill {
    const struct gpus *gpus;
    const struct bulk *bulk;
    /* Optional. Allocates the memory in the first thread, while the others fill what exists. */
    int (*allocate)(void *context, struct error *error);
    /* Finds the location for an extent. Returns 1, 0 when the extent is not needed, or an error.
     * May wait for `allocate`, but only while `stop` is false. Without `stop` it only checks. */
    int (*find)(void *context, const struct extent *extent, const atomic_bool *stop,
                struct device_location *ret_location, struct error *error);
    void *context;
    unsigned threads;
    bool ignores_interrupts;
    const struct progress *progress; /* may be NULL */
    uint64_t done;                   /* a result: the bytes of all extents that were needed */
};

/* When this has returned 0, everything is on the GPUs. */
int device_fill_run(struct device_fill *fill, struct error *error);

/* Reports, for `find`, that no process has memory for an extent. -EBADMSG "snapshot-extents". */
int device_fill_misplaced(const struct extent *extent, struct error *error);
