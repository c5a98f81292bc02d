/* SPDX-License-Identifier: Apache-2.0 */
/* The rounds of SHA-256 in eight lanes. This file is compiled for AVX2, and again for AVX-512,
 * which can rotate and can combine three operands. */
#include "data/copy/sha256-lanes.h"
#include "data/copy/vectors-wide.h"

enum { SCHEDULE_LENGTH = 16, ROUNDS = 64, PREFETCH_BYTES = 4 * SHA256_BLOCK_BYTES };

typedef uint32_t lane_vector __attribute__((vector_size(SHA256_LANES * sizeof(uint32_t))));

static const uint32_t round_constants[ROUNDS] = {
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2};

INLINE lane_vector rotate_lanes(lane_vector x, unsigned bits)
{
    return x >> bits | x << (32 - bits);
}

INLINE lane_vector find_majority(lane_vector a, lane_vector b, lane_vector c)
{
#ifdef __AVX512VL__
    return (lane_vector)_mm256_ternarylogic_epi32((__m256i)c, (__m256i)b, (__m256i)a, 0xe8);
#else
    return b ^ ((a ^ b) & (b ^ c));
#endif
}

/* Loads four big-endian words of each lane, as one vector for each word. */
INLINE void load_four_vectors(lane_vector ret_vectors[4],
                              const unsigned char *const data[SHA256_LANES], size_t offset)
{
    const __m256i swap = _mm256_broadcastsi128_si256(
        _mm_setr_epi8(3, 2, 1, 0, 7, 6, 5, 4, 11, 10, 9, 8, 15, 14, 13, 12));
    __m256i rows[4], pairs[4];

#pragma GCC unroll 4
    for (size_t i = 0; i < 4; i++)
        rows[i] = _mm256_shuffle_epi8(_mm256_loadu2_m128i((const void *)(data[i + 4] + offset),
                                                          (const void *)(data[i] + offset)),
                                      swap);
    pairs[0] = _mm256_unpacklo_epi32(rows[0], rows[1]);
    pairs[1] = _mm256_unpacklo_epi32(rows[2], rows[3]);
    pairs[2] = _mm256_unpackhi_epi32(rows[0], rows[1]);
    pairs[3] = _mm256_unpackhi_epi32(rows[2], rows[3]);
    ret_vectors[0] = (lane_vector)_mm256_unpacklo_epi64(pairs[0], pairs[1]);
    ret_vectors[1] = (lane_vector)_mm256_unpackhi_epi64(pairs[0], pairs[1]);
    ret_vectors[2] = (lane_vector)_mm256_unpacklo_epi64(pairs[2], pairs[3]);
    ret_vectors[3] = (lane_vector)_mm256_unpackhi_epi64(pairs[2], pairs[3]);
}

/* `schedule` has its last 16 words, each at its number modulo 16. */
INLINE void extend_schedule(lane_vector schedule[SCHEDULE_LENGTH], size_t i)
{
    const lane_vector early = schedule[(i + 1) % SCHEDULE_LENGTH],
                      late = schedule[(i + 14) % SCHEDULE_LENGTH];

    schedule[i] += (rotate_lanes(early, 7) ^ rotate_lanes(early, 18) ^ early >> 3) +
                   schedule[(i + 9) % SCHEDULE_LENGTH] +
                   (rotate_lanes(late, 17) ^ rotate_lanes(late, 19) ^ late >> 10);
}

/* `v` has the working variables, from a to h. */
INLINE void run_round(lane_vector v[SHA256_STATE_LENGTH], lane_vector word)
{
    const lane_vector a = v[0], b = v[1], c = v[2], d = v[3], e = v[4], f = v[5], g = v[6];
    const lane_vector sum = v[7] + word + (g ^ (e & (f ^ g))) +
                            (rotate_lanes(e, 6) ^ rotate_lanes(e, 11) ^ rotate_lanes(e, 25));

    v[0] = sum + find_majority(a, b, c) +
           (rotate_lanes(a, 2) ^ rotate_lanes(a, 13) ^ rotate_lanes(a, 22));
    v[1] = a;
    v[2] = b;
    v[3] = c;
    v[4] = d + sum;
    v[5] = e;
    v[6] = f;
    v[7] = g;
}

void KERNEL(sha256_compress)(uint32_t state[SHA256_STATE_LENGTH][SHA256_LANES],
                             const unsigned char *const data[SHA256_LANES], size_t blocks)
{
    lane_vector sums[SHA256_STATE_LENGTH], v[SHA256_STATE_LENGTH], schedule[SCHEDULE_LENGTH];

    copy_vectors(sums, state, sizeof sums);
    for (size_t offset = 0; offset < blocks * SHA256_BLOCK_BYTES; offset += SHA256_BLOCK_BYTES) {
        const uint32_t *constants = round_constants;

        /* Hides their values. Loading them costs less than making them of numbers in the code. */
        __asm__ volatile("" : "+r"(constants));
#pragma GCC unroll 8
        for (size_t i = 0; i < SHA256_STATE_LENGTH; i++)
            v[i] = sums[i];
#pragma GCC unroll 4
        for (size_t i = 0; i < SCHEDULE_LENGTH; i += 4)
            load_four_vectors(schedule + i, data, offset + i * sizeof(uint32_t));
#pragma GCC unroll 16
        for (size_t i = 0; i < SCHEDULE_LENGTH; i++) {
            if (i % 2 == 0)
                __builtin_prefetch(data[i / 2] + offset + PREFETCH_BYTES);
            run_round(v, schedule[i] + constants[i]);
        }
        /* Unrolled, the rounds would not fit into the cache of decoded instructions. */
#pragma GCC unroll 1
        for (size_t round = SCHEDULE_LENGTH; round < ROUNDS; round += SCHEDULE_LENGTH) {
#pragma GCC unroll 16
            for (size_t i = 0; i < SCHEDULE_LENGTH; i++) {
                extend_schedule(schedule, i);
                run_round(v, schedule[i] + constants[round + i]);
            }
        }
#pragma GCC unroll 8
        for (size_t i = 0; i < SHA256_STATE_LENGTH; i++)
            sums[i] += v[i];
    }
    copy_vectors(state, sums, sizeof sums);
}
