/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns the bytes of a chunk in its file into those in its pack, and back: names, compresses and
 * encrypts them. A coder belongs to one thread.
 */
#pragma once

#include <stdbool.h>

#include "base/basic/cleanup.h"
#include "data/copy/compression.h"
#include "data/format/chunks.h"
#include "data/keys/cipher.h"

struct chunk_coder;

/* `key` is copied. NULL: the snapshot is not encrypted. */
struct chunk_coder *chunk_coder_new(const struct data_key *key);

/* Returns the digest of a chunk with these bytes: their SHA-256, or with a key their HMAC. */
struct sha256 chunk_coder_digest(struct chunk_coder *coder, const void *data, size_t length);

/* The same for several chunks, which is faster. */
void chunk_coder_digest_each(struct chunk_coder *coder, struct sha256_text *texts, size_t count);

/* Takes the `length` and `digest` of a chunk, and sets its `form`, `cipher` and `stored`. The
 * result depends only on the arguments and the key. `ret_stored` is `data` if the bytes are
 * unchanged, and otherwise valid until the next call. Returns 0 or -ENOMEM. */
int chunk_encode(struct chunk_coder *coder, enum compression compression, const void *data,
                 struct chunk *chunk, const void **ret_stored);

/* With a key, this is faster than chunk_encode(). It sets the same fields, but the bytes come from
 * chunk_coder_flush(). Returns 1 if that has to be called now, 0, or -ENOMEM. */
int chunk_coder_queue(struct chunk_coder *coder, enum compression compression, const void *data,
                      struct chunk *chunk);
/* Returns the stored bytes of the queued chunks, one after the other. They are valid until the next
 * use of the coder. */
const void *chunk_coder_flush(struct chunk_coder *coder, size_t *ret_length);

/* Decodes untrusted bytes to `data`, which has `chunk->length` bytes. It may be `stored` only for a
 * chunk that is stored unchanged. With `check`, compares the result with the digest. -EBADMSG: the
 * bytes are wrong, or the chunk's cipher does not fit the coder. -ENOMEM. */
int chunk_decode(struct chunk_coder *coder, const struct chunk *chunk, const void *stored,
                 void *data, bool check);

/* `coder` may be NULL. */
void chunk_coder_free(struct chunk_coder *coder);

DEFINE_CLEANUP(free_chunk_coder, struct chunk_coder *, chunk_coder_free)
