/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rounds of SHA-256 for vectors of any width. The file that includes this defines KERNEL_LANES
 * and INTRINSIC(name) before, and load_schedule() after it.
 */
#include <immintrin.h>
#include <string.h>

#include "data/copy/sha256-lanes.h"

enum { SCHEDULE_LENGTH = 16, ROUNDS = 64, PREFETCH_BYTES = 4 * SHA256_BLOCK_BYTES };

typedef uint32_t lane_vector __attribute__((vector_size(KERNEL_LANES * sizeof(uint32_t))));
/* The same bits, as intrinsics take them. */
typedef long long raw_vector __attribute__((vector_size(sizeof(lane_vector))));

/* So that each kernel has its own instructions for them. */
#define IN_KERNEL static inline __attribute__((always_inline))

static const uint32_t round_constants[ROUNDS] = {
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2};

/* Loads a block of each lane, as one vector for each word. */
IN_KERNEL void load_schedule(lane_vector schedule[SCHEDULE_LENGTH],
                             const unsigned char *const data[], size_t offset);

/* Each 128 bits of the rows are a matrix of four by four big-endian words. This transposes them. */
IN_KERNEL void transpose_words(lane_vector ret_columns[4], const raw_vector rows[4])
{
    const raw_vector pairs[4] = {
        INTRINSIC(unpacklo_epi32)(rows[0], rows[1]), INTRINSIC(unpacklo_epi32)(rows[2], rows[3]),
        INTRINSIC(unpackhi_epi32)(rows[0], rows[1]), INTRINSIC(unpackhi_epi32)(rows[2], rows[3])};
    lane_vector swap;

#pragma GCC unroll 16
    for (uint32_t i = 0; i < KERNEL_LANES; i++)
        swap[i] = 0x00010203 + i % 4 * 0x04040404;
#pragma GCC unroll 2
    for (size_t i = 0; i < 4; i += 2) {
        ret_columns[i] = (lane_vector)INTRINSIC(shuffle_epi8)(
            INTRINSIC(unpacklo_epi64)(pairs[i], pairs[i + 1]), (raw_vector)swap);
        ret_columns[i + 1] = (lane_vector)INTRINSIC(shuffle_epi8)(
            INTRINSIC(unpackhi_epi64)(pairs[i], pairs[i + 1]), (raw_vector)swap);
    }
}

IN_KERNEL lane_vector rotate_lanes(lane_vector x, unsigned bits)
{
    return x >> bits | x << (32 - bits);
}

/* `schedule` has its last 16 words, each at its number modulo 16. */
IN_KERNEL void extend_schedule(lane_vector schedule[SCHEDULE_LENGTH], size_t i)
{
    const lane_vector early = schedule[(i + 1) % SCHEDULE_LENGTH],
                      late = schedule[(i + 14) % SCHEDULE_LENGTH];

    schedule[i] += (rotate_lanes(early, 7) ^ rotate_lanes(early, 18) ^ early >> 3) +
                   schedule[(i + 9) % SCHEDULE_LENGTH] +
                   (rotate_lanes(late, 17) ^ rotate_lanes(late, 19) ^ late >> 10);
}

/* `v` has the working variables, from a to h. */
IN_KERNEL void run_round(lane_vector v[SHA256_STATE_LENGTH], lane_vector word)
{
    const lane_vector a = v[0], b = v[1], c = v[2], d = v[3], e = v[4], f = v[5], g = v[6];
    const lane_vector sum = v[7] + word + (g ^ (e & (f ^ g))) +
                            (rotate_lanes(e, 6) ^ rotate_lanes(e, 11) ^ rotate_lanes(e, 25));

    v[0] = sum + (b ^ ((a ^ b) & (b ^ c))) +
           (rotate_lanes(a, 2) ^ rotate_lanes(a, 13) ^ rotate_lanes(a, 22));
    v[1] = a;
    v[2] = b;
    v[3] = c;
    v[4] = d + sum;
    v[5] = e;
    v[6] = f;
    v[7] = g;
}

IN_KERNEL void compress_lanes(uint32_t state[SHA256_STATE_LENGTH][SHA256_LANES],
                              const unsigned char *const data[], size_t blocks)
{
    lane_vector sums[SHA256_STATE_LENGTH], v[SHA256_STATE_LENGTH], schedule[SCHEDULE_LENGTH];

    for (size_t i = 0; i < SHA256_STATE_LENGTH; i++)
        memcpy(&sums[i], state[i], sizeof *sums);
    for (size_t offset = 0; offset < blocks * SHA256_BLOCK_BYTES; offset += SHA256_BLOCK_BYTES) {
#pragma GCC unroll 8
        for (size_t i = 0; i < SHA256_STATE_LENGTH; i++)
            v[i] = sums[i];
        load_schedule(schedule, data, offset);
#pragma GCC unroll 64
        for (size_t round = 0; round < ROUNDS; round++) {
            /* Spread over the rounds, because the processor awaits only ten lines at a time. */
            if (round % (ROUNDS / KERNEL_LANES) == 0)
                __builtin_prefetch(data[round / (ROUNDS / KERNEL_LANES)] + offset + PREFETCH_BYTES);
            if (round >= SCHEDULE_LENGTH)
                extend_schedule(schedule, round % SCHEDULE_LENGTH);
            run_round(v, schedule[round % SCHEDULE_LENGTH] + round_constants[round]);
        }
#pragma GCC unroll 8
        for (size_t i = 0; i < SHA256_STATE_LENGTH; i++)
            sums[i] += v[i];
    }
    for (size_t i = 0; i < SHA256_STATE_LENGTH; i++)
        memcpy(state[i], &sums[i], sizeof *sums);
}
