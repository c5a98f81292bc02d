/* SPDX-License-Identifier: Apache-2.0 */
/* This file is compiled with -mavx2. */
#include "data/copy/sha256-lanes.h"

#include <endian.h>
#include <immintrin.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

enum { BLOCK_BYTES = 64, SCHEDULE_LENGTH = 16, STATE_LENGTH = 8, ROUNDS = 64 };

/* --- the kernels --- */

typedef uint32_t lane_vector __attribute__((vector_size(SHA256_LANES * sizeof(uint32_t))));

/* So that each kernel has its own instructions for them. */
#define IN_KERNEL static inline __attribute__((always_inline))

static const uint32_t first_state[STATE_LENGTH] = {0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a,
                                                   0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19};
static const uint32_t round_constants[ROUNDS] = {
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2};

IN_KERNEL lane_vector rotate_lanes(lane_vector x, unsigned bits)
{
    return x >> bits | x << (32 - bits);
}

/* Loads four big-endian words of each lane, as one vector for each word. */
IN_KERNEL void load_four_vectors(lane_vector ret_vectors[4],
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
IN_KERNEL void extend_schedule(lane_vector schedule[SCHEDULE_LENGTH], size_t i)
{
    const lane_vector early = schedule[(i + 1) % SCHEDULE_LENGTH],
                      late = schedule[(i + 14) % SCHEDULE_LENGTH];

    schedule[i] += (rotate_lanes(early, 7) ^ rotate_lanes(early, 18) ^ early >> 3) +
                   schedule[(i + 9) % SCHEDULE_LENGTH] +
                   (rotate_lanes(late, 17) ^ rotate_lanes(late, 19) ^ late >> 10);
}

/* `v` has the working variables, from a to h. */
IN_KERNEL void run_round(lane_vector v[STATE_LENGTH], lane_vector word)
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

IN_KERNEL void compress_lanes(uint32_t state[STATE_LENGTH][SHA256_LANES],
                              const unsigned char *const data[SHA256_LANES], size_t blocks)
{
    lane_vector sums[STATE_LENGTH], v[STATE_LENGTH], schedule[SCHEDULE_LENGTH];

    memcpy(sums, state, sizeof sums);
    for (size_t offset = 0; offset < blocks * BLOCK_BYTES; offset += BLOCK_BYTES) {
#pragma GCC unroll 8
        for (size_t i = 0; i < STATE_LENGTH; i++)
            v[i] = sums[i];
#pragma GCC unroll 4
        for (size_t i = 0; i < SCHEDULE_LENGTH; i += 4)
            load_four_vectors(schedule + i, data, offset + i * sizeof(uint32_t));
#pragma GCC unroll 64
        for (size_t round = 0; round < ROUNDS; round++) {
            if (round >= SCHEDULE_LENGTH)
                extend_schedule(schedule, round % SCHEDULE_LENGTH);
            run_round(v, schedule[round % SCHEDULE_LENGTH] + round_constants[round]);
        }
#pragma GCC unroll 8
        for (size_t i = 0; i < STATE_LENGTH; i++)
            sums[i] += v[i];
    }
    memcpy(state, sums, sizeof sums);
}

void sha256_kernel_avx2(uint32_t state[STATE_LENGTH][SHA256_LANES],
                        const unsigned char *const data[SHA256_LANES], size_t blocks)
{
    compress_lanes(state, data, blocks);
}

__attribute__((target("avx512vl"))) void
sha256_kernel_avx512(uint32_t state[STATE_LENGTH][SHA256_LANES],
                     const unsigned char *const data[SHA256_LANES], size_t blocks)
{
    compress_lanes(state, data, blocks);
}

/* --- texts in lanes --- */

struct sha256_lane {
    struct sha256_text *text; /* NULL: the lane is free */
    const unsigned char *next;
    size_t blocks; /* from `next` on: the whole ones of the text, and then those of `tail` */
    bool in_tail;
    unsigned char tail[2 * BLOCK_BYTES];
};

struct sha256_lanes {
    uint32_t state[STATE_LENGTH][SHA256_LANES];
    struct sha256_lane each[SHA256_LANES];
};

static void enter_tail(struct sha256_lane *lane)
{
    const size_t rest = lane->text->length % BLOCK_BYTES;
    const uint64_t bits = htobe64((uint64_t)lane->text->length * 8);

    memset(lane->tail, 0, sizeof lane->tail);
    memcpy(lane->tail, lane->next, rest);
    lane->tail[rest] = 0x80;
    lane->blocks = howmany(rest + 1 + sizeof bits, BLOCK_BYTES);
    memcpy(lane->tail + lane->blocks * BLOCK_BYTES - sizeof bits, &bits, sizeof bits);
    lane->next = lane->tail;
    lane->in_tail = true;
}

static void begin_lane(struct sha256_lanes *lanes, size_t number, struct sha256_text *text)
{
    lanes->each[number] = (struct sha256_lane){
        .text = text, .next = text->data, .blocks = text->length / BLOCK_BYTES};
    for (size_t i = 0; i < STATE_LENGTH; i++)
        lanes->state[i][number] = first_state[i];
}

static void advance_lane(struct sha256_lanes *lanes, size_t number, size_t blocks)
{
    struct sha256_lane *lane = &lanes->each[number];

    lane->next += blocks * BLOCK_BYTES;
    lane->blocks -= blocks;
    if (lane->blocks > 0)
        return;
    if (!lane->in_tail) {
        enter_tail(lane);
        return;
    }
    for (size_t i = 0; i < STATE_LENGTH; i++) {
        const uint32_t word = htobe32(lanes->state[i][number]);

        memcpy(lane->text->digest.bytes + i * sizeof word, &word, sizeof word);
    }
    lane->text = NULL;
}

/* Until one of them needs other bytes. Returns false if all are free. */
static bool run_lanes(sha256_kernel *kernel, struct sha256_lanes *lanes)
{
    const struct sha256_lane *shortest = NULL;
    const unsigned char *data[SHA256_LANES];
    size_t blocks;

    for (const struct sha256_lane *lane = lanes->each; lane < lanes->each + SHA256_LANES; lane++) {
        if (lane->text && (!shortest || lane->blocks < shortest->blocks))
            shortest = lane;
    }
    if (!shortest)
        return false;
    /* A free lane has to read something. */
    for (size_t i = 0; i < SHA256_LANES; i++)
        data[i] = lanes->each[i].text ? lanes->each[i].next : shortest->next;
    blocks = shortest->blocks;
    kernel(lanes->state, data, blocks);
    for (size_t i = 0; i < SHA256_LANES; i++) {
        if (lanes->each[i].text)
            advance_lane(lanes, i, blocks);
    }
    return true;
}

static int compare_longest_first(const void *left, const void *right)
{
    const size_t a = (*(struct sha256_text *const *)left)->length;
    const size_t b = (*(struct sha256_text *const *)right)->length;

    return (a < b) - (a > b);
}

/* With the short texts last, all lanes end at about the same time. */
void sha256_in_lanes(sha256_kernel *kernel, struct sha256_text *texts, size_t count)
{
    CLEANUP(free_ptr) struct sha256_text **order = allocate((count + 1) * sizeof(void *));
    struct sha256_lanes lanes = {0};
    size_t begun = 0;

    for (size_t i = 0; i < count; i++)
        order[i] = &texts[i];
    qsort((void *)order, count, sizeof(void *), compare_longest_first);
    do {
        for (size_t i = 0; i < SHA256_LANES && begun < count; i++) {
            if (!lanes.each[i].text)
                begin_lane(&lanes, i, order[begun++]);
        }
    } while (run_lanes(kernel, &lanes));
}
