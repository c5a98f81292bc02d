/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the two halves of the kernel with vectors of 256 bits share. Looking up a table in memory
 * for each lane would take most of the time. But in bf16, 16 symbols make up nearly all of a chunk,
 * and a table of so few fits into a register. These symbols are called the window.
 */
#pragma once

#include "data/copy/floats-kernel.h"
#include "data/copy/vectors-wide.h"

enum {
    WINDOW = 16,
    GROUP = 8, /* lanes whose words of the stream are moved by one shuffle */
    GROUP_MASKS = 1 << GROUP,
};

/* Returns the start of the WINDOW neighbours with the greatest sum. Of equal ones it is the first,
 * because small exponents are what a sample misses. `count` is at least WINDOW. */
static inline size_t find_window(const uint32_t *weights, size_t count, uint32_t *ret_sum)
{
    uint32_t sum = 0, greatest;
    size_t start = 0;

    for (size_t i = 0; i < WINDOW; i++)
        sum += weights[i];
    greatest = sum;
    for (size_t i = WINDOW; i < count; i++) {
        sum += weights[i] - weights[i - WINDOW];
        if (sum > greatest) {
            greatest = sum;
            start = i + 1 - WINDOW;
        }
    }
    *ret_sum = greatest;
    return start;
}

/* For _mm256_shuffle_epi8(), which has a table of 16 bytes in each half. */
INLINE __m256i load_table(const void *address)
{
    return _mm256_broadcastsi128_si256(load_half(address));
}

/* `bits` is 7 for FLOATS_EXCHANGED, and otherwise 0. */
INLINE __m256i exchange_bits(__m256i numbers, __m256i bits)
{
    const __m256i difference = (numbers ^ _mm256_srli_epi16(numbers, 7)) & bits;

    return numbers ^ difference ^ _mm256_slli_epi16(difference, 7);
}

/* Eight entries, by single loads: the instruction for this is very slow with some microcode of
 * Intel. The second four are those of the indices from `second` on. */
#define GATHER_PAIR(table, index, i)                                \
    _mm256_blend_epi32(_mm256_set1_epi32((int)(table)[(index)[i]]), \
                       _mm256_set1_epi32((int)(table)[(index)[(i) + 1]]), 0xaa)
#define GATHER_FOUR(table, index, i) \
    _mm256_blend_epi32(GATHER_PAIR(table, index, i), GATHER_PAIR(table, index, (i) + 2), 0xcc)
#define GATHER(table, index, second) \
    _mm256_blend_epi32(GATHER_FOUR(table, index, 0), GATHER_FOUR(table, index, second), 0xf0)

INLINE __m256i first_slots_of(__m256i entries)
{
    return _mm256_srli_epi32(entries, FLOATS_FIRST_SHIFT) & _mm256_set1_epi32(FLOATS_SLOTS - 1);
}
