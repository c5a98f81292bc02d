/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A pack that is being written. At first it is only a list of ranges of local files. It stays that
 * as long as its chunks are stored unchanged; the rest goes to a file of the spool. Private to
 * src/data/pack.
 *
 * Codes: "snapshot-read", "snapshot-write", "disk-full", "out-of-memory", "system".
 */
#pragma once

#include "data/pack/coder.h"
#include "data/pack/input.h"
#include "data/remote/transfer.h"

struct draft_chunk {
    const struct pack_input *input;
    uint32_t position;  /* in the inventory */
    struct chunk chunk; /* only `start`, `length`, `pack` and `digest`, until it is encoded */
};

/* Zero at first. */
struct pack_draft {
    uint32_t pack;              /* its position in the inventory */
    struct draft_chunk *chunks; /* not zero; those of one file follow each other */
    size_t count;
    uint64_t covered; /* bytes of files */
    uint64_t bound;   /* the pack will not be longer, apart from its salt */

    /* Once it is encoded: ranges of the file of the first chunk, and then the spooled bytes. */
    struct object object;
    struct transfer_segment *ranges; /* `fd` is 0, or -1 for zeros */
    size_t range_count;
    uint64_t spooled;
};

/* Whether the pack stays within `bytes` with another chunk. The first always fits. */
bool draft_has_room(const struct pack_draft *draft, uint32_t length, uint64_t bytes);

/* Returns 0 or -ENOMEM. */
int draft_add(struct pack_draft *draft, const struct draft_chunk *chunk);

struct draft_encoding {
    int directory; /* of the inputs */
    const struct data_key *key;
    enum compression compression;
    bool salted; /* random bytes at its end make the pack differ from all others */
};

/* Completes the chunks and the object. `spool` is an empty file. */
int draft_encode(struct pack_draft *draft, const struct draft_encoding *encoding, int spool,
                 struct error *error);

void draft_done(struct pack_draft *draft);

/* The bytes of an object, in the form of a request. */
struct draft_body {
    int fd; /* owned */
    struct transfer_segment *segments;
    size_t count;
};

#define DRAFT_BODY_INIT ((struct draft_body){.fd = -1})

/* For an encoded draft. `spool` stays the caller's, and may be -1 if nothing was spooled. */
int draft_open(const struct pack_draft *draft, int directory, int spool,
               struct draft_body *ret_body, struct error *error);

/* Makes a body of bytes in memory. */
int draft_body_from(const void *data, size_t length, struct draft_body *ret_body,
                    struct error *error);

void draft_body_done(struct draft_body *body);
