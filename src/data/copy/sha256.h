/* SPDX-License-Identifier: Apache-2.0 */
/* SHA-256, from libcrypto. Unlike the checksums of data/copy/digest.h, it may name contents. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

#include "base/basic/cleanup.h"

enum { SHA256_BYTES = 32, SHA256_HEX_LENGTH = 2 * SHA256_BYTES };
enum { SHA256_LANES = 8 }; /* the most texts that a processor hashes side by side */

struct sha256 {
    unsigned char bytes[SHA256_BYTES];
};

/* Lower-case digits, and a zero byte. */
struct sha256_hex {
    char text[SHA256_HEX_LENGTH + 1];
};

struct sha256_text {
    const void *data;
    size_t length;
    struct sha256 digest;
};

struct sha256_state;

/* Like allocate(), these end the program if memory is exhausted. */
struct sha256 sha256_of(const void *data, size_t length);
/* Sets the digest of each. On some processors that is faster the more texts there are. */
void sha256_of_each(struct sha256_text *texts, size_t count);
/* Returns how many texts this processor hashes side by side: 1, or a power of two. */
unsigned sha256_lanes(void);

/* Points to the next piece of the text with this number, and returns its length: 0 at the end of
 * the text, or a negative errno. The piece has to stay until the next call for the same text. */
typedef ssize_t sha256_reader(void *context, size_t number, const void **ret_piece);

/* As sha256_of_each(), for texts that come in pieces. Their `data` is not used, and their `length`
 * may be an estimate. Up to SHA256_LANES are read alternately. Returns 0 or the reader's error. */
int sha256_of_each_read(struct sha256_text *texts, size_t count, sha256_reader *reader,
                        void *context);

struct sha256_state *sha256_begin(void);
void sha256_update(struct sha256_state *state, const void *data, size_t length);

/* Returns the digest, and makes the state ready for other bytes. */
struct sha256 sha256_finish(struct sha256_state *state);

/* `state` may be NULL. */
void sha256_free(struct sha256_state *state);

DEFINE_CLEANUP(free_sha256, struct sha256_state *, sha256_free)

bool sha256_equal(const struct sha256 *a, const struct sha256 *b);
struct sha256_hex sha256_to_hex(const struct sha256 *digest);

/* Accepts exactly what sha256_to_hex() returns. Returns 0 or -EINVAL. `text` may be NULL. */
int sha256_from_hex(const char *text, struct sha256 *ret_digest);
