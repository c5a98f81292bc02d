/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the generators of Python whose numbers a program relies on. Private to src/host/memory. */
#pragma once

#include <stddef.h>

#include "host/memory/generator.h"

enum seed_origin {
    SEEDED_BY_SYSTEM, /* as far as it was followed back; so any other state is as good */
    SEEDED_BY_PROGRAM,
    /* Another generator has the same sequence, and is ahead or behind. With new states, one of them
     * would miss numbers that the other one has drawn. */
    COPIED_FROM_ANOTHER,
};

struct python_state {
    size_t process; /* only for the caller */
    struct generator generator;
    enum seed_origin origin;
};

/* Sets the origin of each, and sorts them. */
void own_seeds_find(struct python_state *states, size_t count);
