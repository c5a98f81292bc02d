/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes with four vectors of eight lanes. This file is compiled for AVX2: AVX-512 gains nothing.
 */
#include <pthread.h>
#include <sys/param.h>

#include "data/copy/floats-wide.h"

enum { WIDTH = GROUP, VECTORS = FLOATS_LANES / WIDTH };

/* --- splitting --- */

/* The packing instructions work on each half by itself. This brings their result into order. */
INLINE __m256i order_packed(__m256i packed)
{
    return _mm256_permute4x64_epi64(packed, 0xd8);
}

INLINE __m256i split_vector(const uint8_t *data, __m256i bits)
{
    const __m256i numbers = exchange_bits(load_vector(data), bits);

    return _mm256_slli_epi16(numbers, 1) | _mm256_srli_epi16(numbers, 15);
}

void floats_split_avx2(const uint8_t *data, size_t count, bool exchanged, uint8_t *symbols,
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

/* --- counting --- */

/* Symbols with neighbouring exponents. Four bits of each are its position in the tables. */
struct symbol_window {
    uint8_t symbols[WINDOW];
    unsigned shift; /* of these bits */
};

/* Returns the sum of the weights in the window. */
static uint32_t choose_window(const uint32_t weights[FLOATS_SYMBOLS], bool exchanged,
                              struct symbol_window *window)
{
    const unsigned shift = exchanged ? 3 : 0; /* the exchanged bits are zeros */
    const size_t count = FLOATS_SYMBOLS >> shift;
    uint32_t by_exponent[FLOATS_SYMBOLS], sum;
    size_t start;

    for (size_t i = 0; i < count; i++)
        by_exponent[i] = weights[i << shift];
    start = find_window(by_exponent, count, &sum);
    for (size_t i = start; i < start + WINDOW; i++)
        window->symbols[i % WINDOW] = (uint8_t)(i << shift);
    window->shift = shift;
    return sum;
}

INLINE __m256i positions_in(const struct symbol_window *window, __m256i symbols)
{
    return _mm256_srlv_epi32(symbols, _mm256_set1_epi32((int)window->shift)) &
           _mm256_set1_epi8(WINDOW - 1);
}

/* Returns a bit for each of 32 symbols. */
INLINE uint32_t find_outside(const struct symbol_window *window, __m256i symbols)
{
    const __m256i expected =
        _mm256_shuffle_epi8(load_table(window->symbols), positions_in(window, symbols));

    return ~(uint32_t)_mm256_movemask_epi8(_mm256_cmpeq_epi8(symbols, expected));
}

INLINE uint32_t add_bytes(__m256i bytes)
{
    const __m256i sums = _mm256_sad_epu8(bytes, _mm256_setzero_si256());
    const __m128i halves = _mm256_castsi256_si128(sums) + _mm256_extracti128_si256(sums, 1);

    return (uint32_t)(halves[0] + halves[1]);
}

/* Each lane counts in a byte, so there may be UINT8_MAX rounds. */
static void count_block(struct symbol_window window, const uint8_t *symbols, size_t count,
                        uint32_t counts[FLOATS_SYMBOLS])
{
    enum { TOGETHER = 8 }; /* as many as the registers allow */
    typedef uint8_t byte_vector __attribute__((vector_size(sizeof(__m256i))));

    for (const uint8_t *wanted = window.symbols; wanted < window.symbols + WINDOW;
         wanted += TOGETHER) {
        byte_vector sums[TOGETHER] = {0};

        for (size_t i = 0; i < count; i += FLOATS_LANES) {
#pragma GCC unroll 8
            for (size_t k = 0; k < TOGETHER; k++)
                sums[k] -= (byte_vector)((byte_vector)load_vector(symbols + i) == wanted[k]);
        }
#pragma GCC unroll 8
        for (size_t k = 0; k < TOGETHER; k++)
            counts[wanted[k]] += add_bytes((__m256i)sums[k]);
    }
    for (size_t i = 0; i < count; i += FLOATS_LANES) {
        for (uint32_t lanes = find_outside(&window, load_vector(symbols + i)); lanes;
             lanes &= lanes - 1)
            counts[symbols[i + (unsigned)__builtin_ctz(lanes)]]++;
    }
}

void floats_count_avx2(const uint8_t *symbols, size_t count, bool exchanged,
                       uint32_t counts[FLOATS_SYMBOLS])
{
    enum { SAMPLES = 256, OUTSIDE_MAXIMUM = SAMPLES / 32, BLOCK = UINT8_MAX * FLOATS_LANES };
    uint32_t sample[FLOATS_SYMBOLS] = {0};
    struct symbol_window window;

    for (size_t i = 0; i < SAMPLES; i++)
        sample[symbols[i * count / SAMPLES]]++;
    if (SAMPLES - choose_window(sample, exchanged, &window) > OUTSIDE_MAXIMUM) {
        floats_portable.count(symbols, count, exchanged, counts);
        return;
    }
    for (size_t i = 0; i < count; i += BLOCK)
        count_block(window, symbols + i, MIN(BLOCK, count - i), counts);
}

/* --- encoding --- */

/* For each set of lanes in a group, the shuffle that moves their words to the end of 16 bytes. */
static _Alignas(16) uint16_t collect[GROUP_MASKS][GROUP];

static void prepare_collect(void)
{
    for (unsigned mask = 0; mask < GROUP_MASKS; mask++) {
        for (unsigned lane = GROUP, word = GROUP; lane-- > 0;) {
            if (mask >> lane & 1)
                collect[mask][--word] = (uint16_t)(0x0100 + 0x0202 * lane);
        }
    }
}

/* Looks up the entries of a round in four tables, each with one of their bytes. */
INLINE void look_up_entries(const __m256i tables[4], __m256i positions, __m256i entries[VECTORS])
{
    /* In the order that unpacking undoes. */
    const __m256i mixed =
        _mm256_permutevar8x32_epi32(positions, _mm256_setr_epi32(0, 2, 4, 6, 1, 3, 5, 7));
    __m256i bytes[4], low[2], high[2];

#pragma GCC unroll 4
    for (size_t i = 0; i < 4; i++)
        bytes[i] = _mm256_shuffle_epi8(tables[i], mixed);
    low[0] = _mm256_unpacklo_epi8(bytes[0], bytes[1]);
    low[1] = _mm256_unpackhi_epi8(bytes[0], bytes[1]);
    high[0] = _mm256_unpacklo_epi8(bytes[2], bytes[3]);
    high[1] = _mm256_unpackhi_epi8(bytes[2], bytes[3]);
#pragma GCC unroll 2
    for (size_t i = 0; i < 2; i++) {
        entries[2 * i] = _mm256_unpacklo_epi16(low[i], high[i]);
        entries[2 * i + 1] = _mm256_unpackhi_epi16(low[i], high[i]);
    }
}

/* Returns each quotient or the number before it, for quotients below 2^19. With any rounding, the
 * three steps with floats are wrong by less than 2^-21 of the result. So with a factor that is
 * 2^-20 too small, it is never too great, and less than 1 too small. */
INLINE __m256i estimate_quotients(__m256i dividends, __m256i divisors)
{
    const __m256 factors = _mm256_set1_ps(1 - 0x1p-20F) / _mm256_cvtepi32_ps(divisors);

    return _mm256_cvttps_epi32(_mm256_cvtepi32_ps(dividends) * factors);
}

/* Puts the low words of the lanes that are not in `fits` before the stream. */
INLINE void put_into_stream(__m256i states, __m256i fits, uint8_t **stream)
{
    const unsigned full =
        (unsigned)_mm256_movemask_ps(_mm256_castsi256_ps(fits)) ^ (GROUP_MASKS - 1);
    const __m256i low = states & _mm256_set1_epi32(0xffff);
    const __m128i packed =
        _mm_packus_epi32(_mm256_castsi256_si128(low), _mm256_extracti128_si256(low, 1));

    _mm_storeu_si128((void *)(*stream - sizeof packed),
                     _mm_shuffle_epi8(packed, load_half(collect[full])));
    *stream -= (size_t)2 * (unsigned)__builtin_popcount(full);
}

INLINE __m256i encode_vector(__m256i states, __m256i entries, uint8_t **stream)
{
    const __m256i others = _mm256_srli_epi32(entries, FLOATS_OTHERS_SHIFT);
    const __m256i frequencies = _mm256_sub_epi32(_mm256_set1_epi32(FLOATS_SLOTS), others);
    const __m256i fits =
        _mm256_cmpgt_epi32(frequencies, _mm256_srli_epi32(states, FLOATS_FULL_BITS));
    const __m256i kept = _mm256_srlv_epi32(states, ~fits & _mm256_set1_epi32(16));
    const __m256i quotients = estimate_quotients(kept, frequencies);
    /* They are below twice the frequency, so the low words are enough. */
    const __m256i remainders = _mm256_sub_epi16(kept & _mm256_set1_epi32(0xffff),
                                                _mm256_mullo_epi16(quotients, frequencies));
    const __m256i correction = ~_mm256_cmpgt_epi32(frequencies, remainders) & others;

    put_into_stream(states, fits, stream);
    return _mm256_add_epi32(
        _mm256_add_epi32(_mm256_slli_epi32(quotients, FLOATS_SLOT_BITS), first_slots_of(entries)),
        _mm256_add_epi32(remainders, correction));
}

void floats_encode_avx2(struct floats_encoder *encoder, const uint8_t *symbols, size_t count)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    uint8_t *stream = encoder->stream, bytes[4][WINDOW];
    __m256i states[VECTORS], tables[4];
    struct symbol_window window;

    (void)pthread_once(&once, prepare_collect);
    (void)choose_window(encoder->frequencies, encoder->exchanged, &window);
    for (size_t i = 0; i < 4; i++) {
        for (size_t position = 0; position < WINDOW; position++)
            bytes[i][position] = (uint8_t)(encoder->entries[window.symbols[position]] >> 8 * i);
        tables[i] = load_table(bytes[i]);
    }
    copy_vectors(states, encoder->states, sizeof states);
    for (const uint8_t *round = symbols + count; round > symbols;) {
        __m256i entries[VECTORS];

        round -= FLOATS_LANES;
        if (find_outside(&window, load_vector(round))) {
#pragma GCC unroll 4
            for (size_t i = 0; i < VECTORS; i++)
                entries[i] = GATHER(encoder->entries, round + i * WIDTH, 4);
        } else {
            look_up_entries(tables, positions_in(&window, load_vector(round)), entries);
        }
#pragma GCC unroll 4
        for (size_t i = 1; i <= VECTORS; i++)
            states[VECTORS - i] = encode_vector(states[VECTORS - i], entries[VECTORS - i], &stream);
    }
    copy_vectors(encoder->states, states, sizeof states);
    encoder->stream = stream;
}
