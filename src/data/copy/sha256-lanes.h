/* SPDX-License-Identifier: Apache-2.0 */
/*
 * SHA-256 (FIPS 180-4) of several texts at once, one in each lane of a vector register. Without
 * this and without instructions for SHA, the digests of chunks would take longer than all else in a
 * restore. libcrypto has no such function.
 */
#pragma once

#include <stdint.h>

#include "data/copy/sha256.h"
#include "data/copy/vectors.h"

enum { SHA256_BLOCK_BYTES = 64, SHA256_STATE_LENGTH = 8 };

/* Adds `blocks` blocks of each lane to its column of `state`. */
typedef void sha256_kernel(uint32_t state[SHA256_STATE_LENGTH][SHA256_LANES],
                           const unsigned char *const data[SHA256_LANES], size_t blocks);

/* Only for x86-64. */
sha256_kernel sha256_compress_avx2, sha256_compress_avx512;

/* Returns NULL for VECTORS_PORTABLE. */
sha256_kernel *sha256_kernel_for(enum vectors vectors);

/* As sha256_of_each_read(), or as sha256_of_each() if `reader` is NULL. */
int sha256_in_lanes(sha256_kernel *kernel, struct sha256_text *texts, size_t count,
                    sha256_reader *reader, void *context);
