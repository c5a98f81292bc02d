/* SPDX-License-Identifier: Apache-2.0 */
/* The main loop of the leaf process of a packer. packer.h describes its phases. */
#pragma once

#include <stdatomic.h>

#include "data/pack/write/budget.h"
#include "data/pack/write/packer.h"

struct pipeline_setup {
    struct transfer *transfer;
    const struct data_key *key; /* NULL: the snapshot is not encrypted */
    struct cache *cache;
    enum compression compression;
    parent_search *search; /* NULL: nothing is shared */
    void *search_context;
    int directory;
    bool distrusts; /* see packer_distrust_store() */
    struct packer_budget budget;
    /* These are set by packer_follow(). */
    struct shard_stream *stream;
    bool idle;
    uint64_t expected_bytes;
    /* In shared memory: bytes of files that need no sending, because they are zero, the store has
     * them, or compression has saved them. */
    atomic_uint_least64_t *skipped;
};

/* The messages to the process, one byte each. */
enum pipeline_command {
    PIPELINE_RAISE_PRIORITY = 1,
    PIPELINE_FINISH, /* with a descriptor of manifest.json */
};

/* For leaf_start(). `context` is the setup. The only answer is a struct error_packet, after
 * PIPELINE_FINISH or as soon as anything fails. After a success it comes with a descriptor of an
 * array of struct object: the manifest, the table and the packs. The process ends when it has
 * filled the cache. */
int pipeline_run(int socket, void *context);
