/* SPDX-License-Identifier: Apache-2.0 */
/* Device memory that is mapped into this process, as the source of a copy job (data/copy/engine.h).
 * Each thread of the job has a stream on each GPU. For leaf processes only. */
#pragma once

#include <stdatomic.h>
#include <sys/types.h>

#include "data/copy/engine.h"
#include "data/format/extents.h"
#include "host/gpu/memory/gpu.h"

/* An object of the copy job. */
struct device_piece {
    pid_t owner;    /* id of its process in CRIU's images */
    uint64_t start; /* its position among all device memory of the process */
    size_t gpu;
    stasis_cu_pointer pointer;
    const uint32_t *marks; /* one for each ZEROS_PIECE bytes, 0 if they are zero; NULL: unknown */
    /* For the same bytes, the address of a copy to read instead (host/gpu/memory/buffer.h), or 0.
     * NULL: there are no copies. */
    stasis_cu_pointer *moved;
};

struct device_pieces {
    const struct gpus *gpus;
    const struct device_piece *list;
    atomic_uint_least64_t unread;    /* bytes of data that are neither moved nor read yet */
    void (*all_read)(void *context); /* NULL: `unread` is not counted */
    void *context;
};

/* Whether the ZEROS_PIECE bytes with this number may be other than zero. */
bool device_piece_has_data(const struct device_piece *piece, size_t number);

/* Has `all_read` called once, by any thread, as soon as the job no longer needs the memory at
 * `pointer` of any of its `count` objects. Their sizes are multiples of ZEROS_PIECE. */
void device_pieces_notify(struct device_pieces *pieces, const uint64_t *sizes, size_t count,
                          void (*all_read)(void *context), void *context);

/* Returns the source for a copy job. `pieces` has to exist until the job ends. */
struct copy_endpoint device_pieces_source(struct device_pieces *pieces);

/* Describes an object for data/bulk/sink.h. `context`: the pieces. */
struct extent device_pieces_identify(void *context, size_t object);
