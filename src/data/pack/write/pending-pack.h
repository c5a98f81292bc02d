/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A pack that is being written. At first it is only a list of ranges of local files. It stays that
 * as long as its chunks are stored unchanged, unless they are of a stream. The rest goes to a file
 * of the spool.
 *
 * Codes: "snapshot-read", "out-of-memory", "system".
 */
#pragma once

#include "data/pack/coder.h"
#include "data/pack/write/chunker.h"
#include "data/pack/write/spool.h"
#include "data/remote/transfer.h"

struct pending_chunk {
    const struct pack_input *input;
    uint32_t position;  /* in the index */
    struct chunk chunk; /* only `start`, `length`, `pack` and `digest`, until it is encoded */
};

/* Zero at first. */
struct pending_pack {
    uint32_t pack;                /* its position in the index */
    struct pending_chunk *chunks; /* not zero; those of one file follow each other */
    size_t count;
    uint64_t covered; /* bytes of files */
    /* Only for chunks of a stream: their one input, and the least of their starts. */
    const struct pack_input *streamed;
    uint64_t first_start;
    uint64_t bound; /* the pack will not be longer, apart from its salt */

    /* Once it is encoded: ranges of the file of the first chunk, and then the spooled bytes. */
    struct object object;            /* without its digest, until it is named */
    struct transfer_segment *ranges; /* `fd` is 0, or -1 for zeros */
    size_t range_count;
    struct spool_file *spool; /* borrowed */
    uint64_t spooled;
};

/* Whether the pack stays within `bytes` with another chunk. The first always fits. */
bool pending_pack_has_room(const struct pending_pack *pending, uint32_t length, uint64_t bytes);

/* Returns 0 or -ENOMEM. */
int pending_pack_add(struct pending_pack *pending, const struct pending_chunk *chunk);

struct pack_encoding {
    int directory; /* of the inputs */
    const struct data_key *key;
    enum compression compression;
    bool salted; /* random bytes at its end make the pack differ from all others */
};

/* Returns how many bytes its file of the spool must have room for. */
uint64_t pending_pack_spool_bytes(const struct pending_pack *pending);

/* Completes the chunks and the size of the object. `spool` is written from its start, and has to
 * stay as long as the bytes of the pack are needed, unless none were spooled. */
int pending_pack_encode(struct pending_pack *pending, const struct pack_encoding *encoding,
                        struct spool_file *spool, struct error *error);

void pending_pack_done(struct pending_pack *pending);

/* The bytes of an object, in the form of a request. */
struct upload_body {
    int fd; /* owned */
    struct transfer_segment *segments;
    size_t count;
};

#define UPLOAD_BODY_INIT ((struct upload_body){.fd = -1})

/* For an encoded pack. */
int pending_pack_open(const struct pending_pack *pending, int directory,
                      struct upload_body *ret_body, struct error *error);

/* Makes a body of bytes in memory. */
int upload_body_from(const void *data, size_t length, struct upload_body *ret_body,
                     struct error *error);

void upload_body_done(struct upload_body *body);
