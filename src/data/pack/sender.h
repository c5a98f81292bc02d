/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leaf process of a packer. Threads cut the files into chunks (stretch.h), a plan decides where
 * these go (plan.h), and the new packs are sent (shipping.h). Private to src/data/pack.
 */
#pragma once

#include <stdatomic.h>

#include "data/cache/cache.h"
#include "data/copy/compression.h"
#include "data/pack/donors.h"
#include "data/pack/journal.h"
#include "data/remote/transfer.h"

struct data_key;

struct sender_setup {
    struct transfer *transfer;
    const struct data_key *key; /* NULL: the snapshot is not encrypted */
    struct cache *cache;
    enum compression compression;
    const char *scratch;  /* may be NULL */
    donor_search *search; /* NULL: nothing is shared */
    void *search_context;
    int directory;
    const struct journal *journal; /* may be NULL */
    bool idle;                     /* see packer_follow() */
    /* In shared memory: bytes of files that need no sending, because they are zero, the store has
     * them, or compression has saved them. */
    atomic_uint_least64_t *skipped;
};

/* The messages to the process, one byte each. */
enum sender_order {
    SENDER_HURRY = 1,
    SENDER_FINISH, /* with a descriptor of manifest.json */
};

/* For leaf_start(). `context` is the setup. The only answer is a struct error_packet, after
 * SENDER_FINISH or as soon as anything fails. After a success it comes with a descriptor of an
 * array of struct object: the manifest, the table and the packs. The process ends when it has
 * filled the cache. */
int sender_run(int socket, void *context);
