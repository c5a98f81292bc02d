/* SPDX-License-Identifier: Apache-2.0 */
/* The data key of a snapshot, and what is encrypted with it (docs/internals/snapshot-format.md). */
#pragma once

#include <stddef.h>

#include "base/basic/cleanup.h"
#include "data/format/chunks.h"

enum {
    DATA_KEY_BYTES = 32,
    CIPHER_NONCE_BYTES = 12,
    CIPHER_OVERHEAD_BYTES = CIPHER_NONCE_BYTES + 16, /* with the tag of AES-256-GCM */
};

/* Snapshots with the same data key can share chunks. */
struct data_key {
    unsigned char bytes[DATA_KEY_BYTES];
};

/* Encrypts a whole object. `label` says what it is, and has to be the same for decrypting. Equal
 * arguments give equal bytes. `output` has CIPHER_OVERHEAD_BYTES more than `length`. */
void cipher_encrypt_object(const struct data_key *key, const char *label, const void *data,
                           size_t length, void *output);

/* `output` has CIPHER_OVERHEAD_BYTES less than `length`. -EBADMSG: the bytes are too short or
 * altered, or the key or the label is another one. */
int cipher_decrypt_object(const struct data_key *key, const char *label, const void *data,
                          size_t length, void *output);

/* The keys that follow from a data key, and the contexts of libcrypto. It belongs to one thread. */
struct cipher;

struct cipher *cipher_new(const struct data_key *key);

/* Returns the digest of a chunk with these bytes. Without the key, it shows nothing about them. */
struct sha256 cipher_digest_chunk(struct cipher *cipher, const void *data, size_t length);

/* The same for several chunks, which is faster. */
void cipher_digest_chunks(struct cipher *cipher, struct sha256_text *texts, size_t count);

/* Encrypts chunks in place, each for its `digest`, `length` and `form`. Equal chunks give equal
 * bytes. `stored` has the `stored` bytes of one after the other, and the encoded bytes of each
 * begin after its first CIPHER_NONCE_BYTES. */
void cipher_encrypt_chunks(struct cipher *cipher, const struct chunk *chunks, size_t count,
                           void *stored);

/* `output` has chunk_encoded_length() bytes. -EBADMSG: the bytes are altered, or belong to another
 * chunk or key. */
int cipher_decrypt_chunk(struct cipher *cipher, const struct chunk *chunk, const void *stored,
                         void *output);

/* Wipes the keys. `cipher` may be NULL. */
void cipher_free(struct cipher *cipher);

DEFINE_CLEANUP(free_cipher, struct cipher *, cipher_free)
