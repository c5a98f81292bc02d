/* SPDX-License-Identifier: Apache-2.0 */
/* The kernel for AVX2: four vectors of eight lanes. This file is compiled with -mavx2. */
#include <immintrin.h>
#include <pthread.h>
#include <string.h>

#include "data/copy/floats-kernel.h"
#include "data/copy/vectors-wide.h"

enum { WIDTH = 8, VECTORS = FLOATS_LANES / WIDTH, MASKS = 1 << WIDTH };

/* Shuffles for each set of lanes that use the stream. `spread` moves the first words of the stream
 * to these lanes, and `collect` moves their words to the end of 16 bytes. */
static _Alignas(32) uint32_t spread[MASKS][WIDTH];
static _Alignas(16) uint16_t collect[MASKS][WIDTH];

static void prepare_shuffles(void)
{
    memset(spread, 0x80, sizeof spread); /* gives zeros */
    for (unsigned mask = 0; mask < MASKS; mask++) {
        const unsigned unused = WIDTH - (unsigned)__builtin_popcount(mask);
        unsigned word = 0;

        for (unsigned lane = 0; lane < WIDTH; lane++) {
            if (!(mask >> lane & 1))
                continue;
            spread[mask][lane] = 0x80800100 + 0x0202 * word;
            collect[mask][unused + word++] = (uint16_t)(0x0100 + 0x0202 * lane);
        }
    }
}

INLINE unsigned mask_of(__m256i condition)
{
    return (unsigned)_mm256_movemask_ps(_mm256_castsi256_ps(condition));
}

/* The packing instructions work on each half by itself. This brings their result into order. */
INLINE __m256i order_packed(__m256i packed)
{
    return _mm256_permute4x64_epi64(packed, 0xd8);
}

/* `bits` is 7 for FLOATS_EXCHANGED, and otherwise 0. */
INLINE __m256i exchange_bits(__m256i numbers, __m256i bits)
{
    const __m256i difference = (numbers ^ _mm256_srli_epi16(numbers, 7)) & bits;

    return numbers ^ difference ^ _mm256_slli_epi16(difference, 7);
}

INLINE __m256i split_vector(const uint8_t *data, __m256i bits)
{
    const __m256i numbers = exchange_bits(load_vector(data), bits);

    return _mm256_slli_epi16(numbers, 1) | _mm256_srli_epi16(numbers, 15);
}

static void wide_split(const uint8_t *data, size_t count, bool exchanged, uint8_t *symbols,
                       uint8_t *rests)
{
    const __m256i bits = _mm256_set1_epi16(exchanged ? 7 : 0), low = _mm256_set1_epi16(0xff);

    for (size_t i = 0; i < count; i += FLOATS_LANES) {
        const __m256i a = split_vector(data + 2 * i, bits);
        const __m256i b = split_vector(data + 2 * i + sizeof a, bits);

        store_vector(symbols + i, order_packed(_mm256_packus_epi16(_mm256_srli_epi16(a, 8),
                                                                   _mm256_srli_epi16(b, 8))));
        store_vector(rests + i, order_packed(_mm256_packus_epi16(a & low, b & low)));
    }
}

/* Single loads, because the instruction for this is very slow with some microcode of Intel. */
#define GATHER_PAIR(table, index, i, j)                             \
    _mm256_blend_epi32(_mm256_set1_epi32((int)(table)[(index)[i]]), \
                       _mm256_set1_epi32((int)(table)[(index)[j]]), 0xaa)
#define GATHER(table, index)                                                      \
    _mm256_blend_epi32(_mm256_blend_epi32(GATHER_PAIR(table, index, 0, 1),        \
                                          GATHER_PAIR(table, index, 2, 3), 0xcc), \
                       _mm256_blend_epi32(GATHER_PAIR(table, index, 4, 5),        \
                                          GATHER_PAIR(table, index, 6, 7), 0xcc), \
                       0xf0)

INLINE __m256i first_slots_of(__m256i entries)
{
    return _mm256_srli_epi32(entries, FLOATS_FIRST_SHIFT) & _mm256_set1_epi32(FLOATS_SLOTS - 1);
}

/* Exact for quotients from 1 to 2^19: their error as floats is below 1/4 with any rounding, so half
 * more is cut to the right number or the one after it. */
INLINE __m256i divide_lanes(__m256i dividends, __m256i divisors)
{
    const __m256 estimates = _mm256_cvtepi32_ps(dividends) / _mm256_cvtepi32_ps(divisors);
    const __m256i above = _mm256_cvttps_epi32(estimates + _mm256_set1_ps(0.5F));

    return _mm256_add_epi32(above,
                            _mm256_cmpgt_epi32(_mm256_mullo_epi32(above, divisors), dividends));
}

INLINE __m256i encode_vector(__m256i states, __m256i entries, uint8_t **stream)
{
    const __m256i others = _mm256_srli_epi32(entries, FLOATS_OTHERS_SHIFT);
    const __m256i frequencies = _mm256_sub_epi32(_mm256_set1_epi32(FLOATS_SLOTS), others);
    const __m256i fits =
        _mm256_cmpgt_epi32(frequencies, _mm256_srli_epi32(states, FLOATS_FULL_BITS));
    const unsigned full = mask_of(fits) ^ (MASKS - 1);
    const __m256i low = states & _mm256_set1_epi32(0xffff);
    const __m128i packed =
        _mm_packus_epi32(_mm256_castsi256_si128(low), _mm256_extracti128_si256(low, 1));

    _mm_storeu_si128((void *)(*stream - sizeof packed),
                     _mm_shuffle_epi8(packed, load_half(collect[full])));
    *stream -= (size_t)2 * (unsigned)__builtin_popcount(full);
    states = _mm256_srlv_epi32(states, ~fits & _mm256_set1_epi32(16));
    return _mm256_add_epi32(_mm256_add_epi32(states, first_slots_of(entries)),
                            _mm256_mullo_epi32(divide_lanes(states, frequencies), others));
}

static void wide_encode(struct floats_encoder *encoder, const uint8_t *symbols, size_t count)
{
    uint8_t *stream = encoder->stream;
    __m256i states[VECTORS];

    memcpy(states, encoder->states, sizeof states);
    for (size_t end = count; end > 0; end -= FLOATS_LANES) {
#pragma GCC unroll 4
        for (size_t i = 1; i <= VECTORS; i++)
            states[VECTORS - i] = encode_vector(
                states[VECTORS - i], GATHER(encoder->entries, symbols + end - i * WIDTH), &stream);
    }
    memcpy(encoder->states, states, sizeof states);
    encoder->stream = stream;
}

INLINE __m256i decode_vector(__m256i states, __m256i entries, const uint8_t **stream)
{
    const __m256i skipped = _mm256_mullo_epi32(_mm256_srli_epi32(states, FLOATS_SLOT_BITS),
                                               _mm256_srli_epi32(entries, FLOATS_OTHERS_SHIFT));
    const __m256i next =
        _mm256_sub_epi32(_mm256_sub_epi32(states, first_slots_of(entries)), skipped);
    const __m256i empty = _mm256_cmpgt_epi32(_mm256_set1_epi32(FLOATS_STATE_MINIMUM), next);
    const __m256i packed = _mm256_broadcastsi128_si256(load_half(*stream));
    const unsigned mask = mask_of(empty);

    *stream += (size_t)2 * (unsigned)__builtin_popcount(mask);
    return _mm256_sllv_epi32(next, empty & _mm256_set1_epi32(16)) |
           _mm256_shuffle_epi8(packed, load_vector(spread[mask]));
}

/* Returns the 16 numbers of two vectors of entries. */
INLINE __m256i join_vectors(const __m256i entries[2], const uint8_t *rests, __m256i bits)
{
    const __m256i low = _mm256_set1_epi32(0xff);
    const __m256i symbols = order_packed(_mm256_packus_epi32(entries[0] & low, entries[1] & low));
    const __m256i rest = _mm256_cvtepu8_epi16(load_half(rests));

    return exchange_bits(_mm256_slli_epi16(symbols, 7) | _mm256_srli_epi16(rest, 1) |
                             _mm256_slli_epi16(rest, 15),
                         bits);
}

static void wide_decode(struct floats_decoder *decoder, uint8_t *data, size_t count)
{
    const __m256i bits = _mm256_set1_epi16(decoder->exchanged ? 7 : 0);
    const uint8_t *stream = decoder->stream, *const rests = decoder->rests;
    __m256i states[VECTORS];

    memcpy(states, decoder->states, sizeof states);
    for (size_t round = 0; round < count && stream <= rests; round += FLOATS_LANES) {
        __m256i entries[VECTORS];
        uint32_t slots[FLOATS_LANES];

#pragma GCC unroll 4
        for (size_t i = 0; i < VECTORS; i++)
            store_vector(slots + i * WIDTH, states[i] & _mm256_set1_epi32(FLOATS_SLOTS - 1));
        /* Keeps the compiler from taking the vectors apart, which is slower than loads. */
        __asm__("" : "+m"(slots));
#pragma GCC unroll 4
        for (size_t i = 0; i < VECTORS; i++)
            entries[i] = GATHER(decoder->entries, slots + i * WIDTH);
#pragma GCC unroll 4
        for (size_t i = 0; i < VECTORS; i++)
            states[i] = decode_vector(states[i], entries[i], &stream);
        store_vector(data + 2 * round, join_vectors(entries, rests + round, bits));
        store_vector(data + 2 * round + sizeof(__m256i),
                     join_vectors(entries + 2, rests + round + FLOATS_LANES / 2, bits));
    }
    memcpy(decoder->states, states, sizeof states);
    decoder->stream = stream;
}

const struct floats_kernel *floats_wide(void)
{
    static const struct floats_kernel kernel = {
        .split = wide_split, .encode = wide_encode, .decode = wide_decode};
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, prepare_shuffles);
    return &kernel;
}
