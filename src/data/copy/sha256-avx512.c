/* SPDX-License-Identifier: Apache-2.0 */
/* The kernel for 16 lanes. This file is compiled for AVX-512. */
#define KERNEL_LANES 16
#define INTRINSIC(name) _mm512_##name

#include "data/copy/sha256-body.h"

/* Each block is loaded only once. Texts often have the same alignment, and then the first cache has
 * room for the lines of only eight. */
IN_KERNEL void load_schedule(lane_vector schedule[SCHEDULE_LENGTH],
                             const unsigned char *const data[], size_t offset)
{
    enum { FIRST_HALVES = 0x44, SECOND_HALVES = 0xee, EVEN_QUARTERS = 0x88, ODD_QUARTERS = 0xdd };
    raw_vector rows[4][4]; /* a quarter of the block; of the lanes i, i + 4, i + 8 and i + 12 */

#pragma GCC unroll 4
    for (size_t i = 0; i < 4; i++) {
        const raw_vector a = _mm512_loadu_si512(data[i] + offset),
                         b = _mm512_loadu_si512(data[i + 4] + offset),
                         c = _mm512_loadu_si512(data[i + 8] + offset),
                         d = _mm512_loadu_si512(data[i + 12] + offset);
        const raw_vector halves[2][2] = {
            {_mm512_shuffle_i32x4(a, b, FIRST_HALVES), _mm512_shuffle_i32x4(c, d, FIRST_HALVES)},
            {_mm512_shuffle_i32x4(a, b, SECOND_HALVES), _mm512_shuffle_i32x4(c, d, SECOND_HALVES)}};

#pragma GCC unroll 2
        for (size_t k = 0; k < 2; k++) {
            rows[2 * k][i] = _mm512_shuffle_i32x4(halves[k][0], halves[k][1], EVEN_QUARTERS);
            rows[2 * k + 1][i] = _mm512_shuffle_i32x4(halves[k][0], halves[k][1], ODD_QUARTERS);
        }
    }
#pragma GCC unroll 4
    for (size_t quarter = 0; quarter < 4; quarter++)
        transpose_words(schedule + 4 * quarter, rows[quarter]);
}

void sha256_sixteen_avx512(uint32_t state[SHA256_STATE_LENGTH][SHA256_LANES],
                           const unsigned char *const data[], size_t blocks)
{
    compress_lanes(state, data, blocks);
}
