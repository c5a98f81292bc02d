/* SPDX-License-Identifier: Apache-2.0 */
/* Divides the memory that a packer may use among all its parts that take much of it. */
#pragma once

#include <stdint.h>

#include "data/pack/write/stream.h"

struct packer_budget { /* bytes */
    struct stream_limits stream;
    uint64_t left_free; /* the stream gets further ahead only while more than this is free */
    uint64_t spool;
    uint64_t parents; /* for their tables, and their chunks in the index */
    unsigned threads;
};

/* `spare`: the bytes that are free beyond packer_least_memory(). `continues`: see struct
 * packer_source. */
struct packer_budget packer_budget_divide(uint64_t spare, bool continues);
