/* SPDX-License-Identifier: Apache-2.0 */
/* The kernels for eight lanes. This file is compiled with -mavx2. */
#define KERNEL_LANES 8
#define INTRINSIC(name) _mm256_##name

#include "data/copy/sha256-body.h"

IN_KERNEL void load_schedule(lane_vector schedule[SCHEDULE_LENGTH],
                             const unsigned char *const data[], size_t offset)
{
#pragma GCC unroll 4
    for (size_t word = 0; word < SCHEDULE_LENGTH; word += 4, offset += sizeof(__m128i)) {
        raw_vector rows[4];

#pragma GCC unroll 4
        for (size_t i = 0; i < 4; i++)
            rows[i] = _mm256_loadu2_m128i((const void *)(data[i + 4] + offset),
                                          (const void *)(data[i] + offset));
        transpose_words(schedule + word, rows);
    }
}

void sha256_eight_avx2(uint32_t state[SHA256_STATE_LENGTH][SHA256_LANES],
                       const unsigned char *const data[], size_t blocks)
{
    compress_lanes(state, data, blocks);
}

__attribute__((target("avx512vl"))) void
sha256_eight_avx512(uint32_t state[SHA256_STATE_LENGTH][SHA256_LANES],
                    const unsigned char *const data[], size_t blocks)
{
    compress_lanes(state, data, blocks);
}
