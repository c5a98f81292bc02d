/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checksums, calculated in parallel. A file is divided into blocks of 64 MiB; the last one may be
 * shorter, and an empty file has none. The digest of the file is the XXH3-128 of the sequence of
 * the XXH3-128 digests of its blocks (16 bytes each, canonical, big-endian).
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "data/copy/engine.h"

enum { DIGEST_BLOCK = COPY_RANGE_DEFAULT, DIGEST_HEX_LENGTH = 32 };

struct digest {
    uint8_t bytes[16];
};

bool digest_equal(const struct digest *a, const struct digest *b);

/* Writes 32 lower-case hexadecimal digits and a zero byte. */
void digest_to_hex(const struct digest *digest, char ret_hex[DIGEST_HEX_LENGTH + 1]);

/* Accepts exactly 32 lower-case hexadecimal digits. Returns 0 or -EINVAL. */
int digest_from_hex(const char *hex, struct digest *ret_digest);

/* Calculates the plain XXH3-128 of data in memory, without blocks. Returns 0 or -ENOMEM. */
int digest_bytes(const void *data, size_t length, struct digest *ret_digest);

/* The digests of the first blocks of a file, if they are already known. */
struct digest_prefix {
    const struct digest *blocks;
    size_t count;
};

/* Calculates the digests of `count` objects of a source, as described above. `prefixes` (may be
 * NULL) has the digests of the blocks that precede each object in its file. With more than one
 * thread the caller must be a leaf (base/basic/leaf.h). */
int digest_objects(const struct copy_endpoint *source, const uint64_t *sizes, size_t count,
                   const struct digest_prefix *prefixes, unsigned threads,
                   const struct progress *progress, struct digest *ret_digests,
                   struct error *error);
