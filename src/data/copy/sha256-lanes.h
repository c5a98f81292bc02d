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

/* Adds `blocks` blocks of each of its lanes to the lane's column of `state`. */
typedef void sha256_kernel(uint32_t state[SHA256_STATE_LENGTH][SHA256_LANES],
                           const unsigned char *const data[], size_t blocks);

/* Only for x86-64. */
sha256_kernel sha256_eight_avx2, sha256_eight_avx512, sha256_sixteen_avx512;

struct sha256_kernels {
    size_t lanes;
    sha256_kernel *all;
    sha256_kernel *eight; /* takes less time for a block, if no more lanes are in use */
};

/* Returns NULL for VECTORS_PORTABLE. */
const struct sha256_kernels *sha256_kernels_for(enum vectors vectors);

/* As sha256_of_each_read(), or as sha256_of_each() if `reader` is NULL. */
int sha256_in_lanes(const struct sha256_kernels *kernels, struct sha256_text *texts, size_t count,
                    sha256_reader *reader, void *context);
