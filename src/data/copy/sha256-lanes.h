/* SPDX-License-Identifier: Apache-2.0 */
/*
 * SHA-256 (FIPS 180-4) of several texts at once, one in each lane of a vector register. It is for
 * processors without instructions for SHA, where the digests of chunks would take longer than all
 * else in a restore. libcrypto has no such function.
 */
#pragma once

#include <stdint.h>

#include "data/copy/sha256.h"

enum { SHA256_LANES = 8 };

/* Adds `blocks` blocks of each lane to its column of `state`. */
typedef void sha256_kernel(uint32_t state[8][SHA256_LANES],
                           const unsigned char *const data[SHA256_LANES], size_t blocks);

/* Only for x86-64 with AVX2. The second also needs AVX-512VL. */
sha256_kernel sha256_kernel_avx2, sha256_kernel_avx512;

/* As sha256_of_each(). */
void sha256_in_lanes(sha256_kernel *kernel, struct sha256_text *texts, size_t count);
