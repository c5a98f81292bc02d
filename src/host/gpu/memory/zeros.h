/* SPDX-License-Identifier: Apache-2.0 */
/* Finds pieces of device memory that are all zero. A program on the GPU does it, at the speed of
 * its memory and before anything is copied. Servers often reserve much memory that they never write
 * to. */
#pragma once

#include "host/gpu/memory/gpu.h"

enum { ZEROS_PIECE = 2 << 20 };

/* The program on one GPU. `function` NULL: the driver could not load it, and zeros are not
 * found. */
struct zeros_finder {
    const struct gpus *gpus;
    size_t gpu;
    stasis_cu_function function;
    stasis_cu_stream stream;
};

/* Loads the program. Makes the GPU's context the current one. Sets `finder` also on failure. */
int zeros_open(const struct gpus *gpus, size_t gpu, struct zeros_finder *finder,
               struct error *error);

/* Starts the search. `marks`: one for each piece, zero before, in pinned memory. A mark becomes
 * non-zero if the piece has data. `size`: a multiple of ZEROS_PIECE. */
int zeros_begin(const struct zeros_finder *finder, stasis_cu_pointer memory, uint64_t size,
                uint32_t *marks, struct error *error);

/* Waits for all searches that were started. */
int zeros_finish(const struct zeros_finder *finder, struct error *error);
