/* SPDX-License-Identifier: Apache-2.0 */
/* Decodes with two vectors of 16 lanes. Each state is kept as two halves of 16 bits. This file is
 * compiled for AVX2, and again for AVX-512, which has more registers and combines three operands.
 */
#include <pthread.h>

#include "data/copy/floats-wide.h"

enum {
    WIDTH = 16,
    VECTORS = FLOATS_LANES / WIDTH,
    SCALE_BITS = 16 - FLOATS_SLOT_BITS,
    /* With more slots outside the window, the mispredicted branches cost more than it saves. */
    OUTSIDE_MAXIMUM = FLOATS_SLOTS / 64,
};

struct lane_states {
    __m256i low, high;
};

/* What the slot of each lane stands for. */
struct lane_symbols {
    __m256i symbols, first_slots;
    __m256i scaled; /* the frequencies times 2^SCALE_BITS */
};

/* The tables of a binary search for the slot. Those of words have a word for each pair of symbols.
 */
struct search_tables {
    __m256i first_slots[2], scaled[2]; /* of the first and the second symbol of the pair */
    __m256i symbols;                   /* bytes */
    __m256i middles[3];                /* for each step, the first slot of the upper half */
    __m256i start, last;               /* the window's first slot; its last, counted from that */
};

/* For each set of lanes in a group, the shuffle that moves the next words of the stream there. */
static _Alignas(16) uint16_t spread[GROUP_MASKS][GROUP];

static void prepare_spread(void)
{
    for (unsigned mask = 0; mask < GROUP_MASKS; mask++) {
        for (unsigned lane = 0, word = 0; lane < GROUP; lane++)
            spread[mask][lane] = (uint16_t)(mask >> lane & 1 ? 0x0100 + 0x0202 * word++ : 0x8080);
    }
}

/* Returns whether the search pays. */
static bool prepare_search(const uint32_t entries[FLOATS_SLOTS], struct search_tables *tables)
{
    /* With fewer symbols than WINDOW, the others have no slots and begin after the last. */
    uint32_t frequencies[FLOATS_SYMBOLS] = {0}, inside, slot = 0;
    uint16_t first_slots[2][WINDOW / 2], scaled[2][WINDOW / 2], middles[WINDOW / 2];
    uint8_t symbols[WINDOW];
    size_t count = 0, start;

    for (uint32_t next = 0; next < FLOATS_SLOTS; next += frequencies[count++])
        frequencies[count] = floats_frequency_of(entries[next]);
    start = find_window(frequencies, count < WINDOW ? WINDOW : count, &inside);
    for (size_t i = 0; i < start; i++)
        slot += frequencies[i];
    tables->start = _mm256_set1_epi16((short)slot);
    tables->last = _mm256_set1_epi16((short)(inside - 1));
    for (size_t i = 0; i < WINDOW; slot += frequencies[start + i++]) {
        first_slots[i % 2][i / 2] = (uint16_t)slot;
        scaled[i % 2][i / 2] = (uint16_t)(frequencies[start + i] << SCALE_BITS);
        symbols[i] = (uint8_t)entries[slot % FLOATS_SLOTS];
    }
    for (size_t i = 0; i < 2; i++) {
        tables->first_slots[i] = load_table(first_slots[i]);
        tables->scaled[i] = load_table(scaled[i]);
    }
    tables->symbols = load_table(symbols);
    for (size_t step = 0, half = WINDOW / 4; half > 0; step++, half /= 2) {
        for (size_t pair = 0; pair < WINDOW / 2; pair++)
            middles[pair] = first_slots[0][(pair & ~(half - 1)) | half];
        tables->middles[step] = load_table(middles);
    }
    return FLOATS_SLOTS - inside <= OUTSIDE_MAXIMUM;
}

INLINE bool are_in_window(const struct search_tables *tables, __m256i slots)
{
    const __m256i beyond = _mm256_subs_epu16(_mm256_sub_epi16(slots, tables->start), tables->last);

    return _mm256_testz_si256(beyond, beyond);
}

INLINE __m256i select_lanes(__m256i condition, __m256i then, __m256i otherwise)
{
    return otherwise ^ (condition & (then ^ otherwise));
}

INLINE struct lane_symbols search_symbols(const struct search_tables *tables, __m256i slots)
{
    __m256i pairs = _mm256_set1_epi16(0x0100); /* as a shuffle that selects their words */
    __m256i second, is_first;

#pragma GCC unroll 3
    for (int step = 0; step < 3; step++) {
        const __m256i middles =
            step ? _mm256_shuffle_epi8(tables->middles[step], pairs) : tables->middles[0];

        pairs |= ~_mm256_cmpgt_epi16(middles, slots) & _mm256_set1_epi8((char)(WINDOW / 2 >> step));
    }
    second = _mm256_shuffle_epi8(tables->first_slots[1], pairs);
    is_first = _mm256_cmpgt_epi16(second, slots);
    return (struct lane_symbols){
        /* The high byte of a pair is the number of its second symbol. */
        .symbols = _mm256_srli_epi16(
            _mm256_shuffle_epi8(tables->symbols, _mm256_add_epi8(pairs, is_first)), 8),
        .first_slots =
            select_lanes(is_first, _mm256_shuffle_epi8(tables->first_slots[0], pairs), second),
        .scaled = select_lanes(is_first, _mm256_shuffle_epi8(tables->scaled[0], pairs),
                               _mm256_shuffle_epi8(tables->scaled[1], pairs))};
}

INLINE struct lane_symbols gather_symbols(const uint32_t entries[FLOATS_SLOTS], __m256i slots)
{
    const __m256i byte = _mm256_set1_epi32(0xff);
    uint16_t indices[WIDTH];
    __m256i a, b, others;

    store_vector(indices, slots);
    /* Keeps the compiler from taking the vector apart, which is slower than loads. */
    __asm__("" : "+m"(indices));
    /* In the order that packing undoes. */
    a = GATHER(entries, indices, 8);
    b = GATHER(entries, indices + 4, 8);
    others = _mm256_packus_epi32(_mm256_srli_epi32(a, FLOATS_OTHERS_SHIFT),
                                 _mm256_srli_epi32(b, FLOATS_OTHERS_SHIFT));
    return (struct lane_symbols){
        .symbols = _mm256_packus_epi32(a & byte, b & byte),
        .first_slots = _mm256_packus_epi32(first_slots_of(a), first_slots_of(b)),
        .scaled = _mm256_sub_epi16(_mm256_setzero_si256(), _mm256_slli_epi16(others, SCALE_BITS))};
}

/* Returns the next words of the stream in the negative lanes of `signs`, and zeros in the others.
 */
INLINE __m256i take_from_stream(__m256i signs, const uint8_t **stream)
{
    const unsigned masks = (unsigned)_mm256_movemask_epi8(_mm256_packs_epi16(signs, signs));
    const size_t first = masks % GROUP_MASKS, second = masks >> 3 * GROUP;
    const uint8_t *middle = *stream + (size_t)2 * (unsigned)__builtin_popcountl(first);
    const __m256i next = _mm256_loadu2_m128i((const void *)middle, (const void *)*stream);

    *stream += (unsigned)__builtin_popcount(masks); /* each lane has two bits there */
    return _mm256_shuffle_epi8(
        next, _mm256_loadu2_m128i((const void *)spread[second], (const void *)spread[first]));
}

/* The next state is frequency * (state >> FLOATS_SLOT_BITS) + slot - first slot. The share of the
 * high half in that is `scaled` times the high half. All the rest fits into 16 bits. */
INLINE struct lane_states advance_states(struct lane_states states, __m256i slots,
                                         struct lane_symbols found, const uint8_t **stream)
{
    const __m256i rest = _mm256_add_epi16(_mm256_mulhi_epu16(found.scaled, states.low ^ slots),
                                          _mm256_sub_epi16(slots, found.first_slots));
    const __m256i product = _mm256_mullo_epi16(found.scaled, states.high);
    const __m256i high = _mm256_mulhi_epu16(found.scaled, states.high);
    const __m256i low = _mm256_add_epi16(product, rest);
    const __m256i saturated = _mm256_adds_epu16(product, rest);
    const __m256i carries = ~_mm256_cmpeq_epi16(low, saturated);
    /* Negative where the state is below FLOATS_STATE_MINIMUM. */
    const __m256i signs = _mm256_cmpeq_epi16(high, _mm256_setzero_si256()) & ~saturated;
    const __m256i empty = _mm256_srai_epi16(signs, 15);

    return (struct lane_states){.low = (low & ~empty) | take_from_stream(signs, stream),
                                .high = (low & empty) | _mm256_sub_epi16(high, carries)};
}

INLINE __m256i join_numbers(__m256i symbols, const uint8_t *rests, bool exchanged)
{
    const __m256i rest = _mm256_cvtepu8_epi16(load_half(rests));
    const __m256i numbers =
        _mm256_slli_epi16(symbols, 7) | _mm256_srli_epi16(rest, 1) | _mm256_slli_epi16(rest, 15);

    return exchanged ? exchange_bits(numbers, _mm256_set1_epi16(7)) : numbers;
}

/* Without `tables`, it only gathers. */
INLINE void decode_rounds(struct floats_decoder *decoder, const struct search_tables *tables,
                          uint8_t *data, size_t count)
{
    const uint8_t *stream = decoder->stream, *const rests = decoder->rests;
    const bool exchanged = decoder->exchanged;
    struct lane_states states[VECTORS];
    uint16_t low[FLOATS_LANES], high[FLOATS_LANES];

    for (size_t lane = 0; lane < FLOATS_LANES; lane++) {
        low[lane] = (uint16_t)decoder->states[lane];
        high[lane] = (uint16_t)(decoder->states[lane] >> 16);
    }
#pragma GCC unroll 2
    for (size_t i = 0; i < VECTORS; i++)
        states[i] =
            (struct lane_states){load_vector(low + i * WIDTH), load_vector(high + i * WIDTH)};
    for (size_t round = 0; round < count && stream <= rests; round += FLOATS_LANES) {
#pragma GCC unroll 2
        for (size_t i = 0; i < VECTORS; i++) {
            const size_t number = round + i * WIDTH;
            const __m256i slots = states[i].low & _mm256_set1_epi16(FLOATS_SLOTS - 1);
            const struct lane_symbols found =
                tables && __builtin_expect(are_in_window(tables, slots), true)
                    ? search_symbols(tables, slots)
                    : gather_symbols(decoder->entries, slots);

            states[i] = advance_states(states[i], slots, found, &stream);
            store_vector(data + 2 * number, join_numbers(found.symbols, rests + number, exchanged));
        }
    }
#pragma GCC unroll 2
    for (size_t i = 0; i < VECTORS; i++) {
        store_vector(low + i * WIDTH, states[i].low);
        store_vector(high + i * WIDTH, states[i].high);
    }
    for (size_t lane = 0; lane < FLOATS_LANES; lane++)
        decoder->states[lane] = low[lane] | (uint32_t)high[lane] << 16;
    decoder->stream = stream;
}

void KERNEL(floats_decode)(struct floats_decoder *decoder, uint8_t *data, size_t count)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct search_tables tables;

    (void)pthread_once(&once, prepare_spread);
    if (floats_frequency_of(decoder->entries[0]) == FLOATS_SLOTS) {
        /* The only symbol leaves the states as they are. Its frequency could not be scaled. */
        const __m256i symbols = _mm256_set1_epi16((uint8_t)decoder->entries[0]);

        for (size_t i = 0; i < count; i += WIDTH)
            store_vector(data + 2 * i,
                         join_numbers(symbols, decoder->rests + i, decoder->exchanged));
    } else if (prepare_search(decoder->entries, &tables)) {
        decode_rounds(decoder, &tables, data, count);
    } else {
        decode_rounds(decoder, NULL, data, count);
    }
}
