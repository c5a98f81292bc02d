/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A store that answers each read after 50 ms, like an object store. Several processes can use it.
 * It keeps its data in a directory store, but shows its users no directory.
 *
 * A program that is linked with `slow_store` opens it as slow://PATH (--wrap=store_open, ld(1)).
 * The file PATH.reads then has a `struct slow_reads` for shards, and one for all other files.
 */
#pragma once

#include <stdatomic.h>

#include "data/store/store.h"

#define SLOW_SCHEME "slow://"

/* Of all processes together. */
struct slow_reads {
    atomic_uint in_flight, most;
};
