/* SPDX-License-Identifier: Apache-2.0 */
/* The kernel for all processors. Whether a lane uses the stream can't be predicted, so the loops
 * calculate with that condition instead of branching. */
#include "data/copy/floats-kernel.h"

/* Returns the symbol of the number at `bytes` in the high byte, and its rest in the low one. */
static uint16_t split_number(const uint8_t *bytes, bool exchanged)
{
    unsigned number = bytes[0] | (unsigned)bytes[1] << 8;
    const unsigned difference = exchanged ? (number ^ number >> 7) & 7 : 0;

    number ^= difference | difference << 7;
    return (uint16_t)(number << 1 | number >> 15);
}

static void portable_split(const uint8_t *data, size_t count, bool exchanged, uint8_t *symbols,
                           uint8_t *rests)
{
    for (size_t i = 0; i < count; i++) {
        const uint16_t parts = split_number(data + 2 * i, exchanged);

        symbols[i] = (uint8_t)(parts >> 8);
        rests[i] = (uint8_t)parts;
    }
}

/* Neighbours are often equal. In one table, each increment would wait for the one before it. */
static void portable_count(const uint8_t *symbols, size_t count, bool exchanged,
                           uint32_t counts[FLOATS_SYMBOLS])
{
    enum { TABLES = 8 };
    uint32_t tables[TABLES][FLOATS_SYMBOLS + 16] = {{0}};

    (void)exchanged;
    for (size_t i = 0; i < count; i += TABLES) {
#pragma GCC unroll 8
        for (size_t table = 0; table < TABLES; table++)
            tables[table][symbols[i + table]]++;
    }
    for (size_t table = 0; table < TABLES; table++) {
        for (size_t symbol = 0; symbol < FLOATS_SYMBOLS; symbol++)
            counts[symbol] += tables[table][symbol];
    }
}

static void portable_join(uint8_t symbol, uint8_t rest, bool exchanged, uint8_t *bytes)
{
    unsigned number = (unsigned)symbol << 7 | rest >> 1 | (rest & 1U) << 15;
    const unsigned difference = exchanged ? (number ^ number >> 7) & 7 : 0;

    number ^= difference | difference << 7;
    bytes[0] = (uint8_t)number;
    bytes[1] = (uint8_t)(number >> 8);
}

static uint32_t first_slot_of(uint32_t entry)
{
    return (entry >> FLOATS_FIRST_SHIFT) % FLOATS_SLOTS;
}

static void portable_encode(struct floats_encoder *encoder, const uint8_t *symbols, size_t count)
{
    uint8_t *stream = encoder->stream;

    for (size_t i = count; i-- > 0;) {
        const uint32_t entry = encoder->entries[symbols[i]];
        const uint32_t others = entry >> FLOATS_OTHERS_SHIFT, frequency = FLOATS_SLOTS - others;
        uint32_t state = encoder->states[i % FLOATS_LANES];
        const size_t full = state >> FLOATS_FULL_BITS >= frequency;

        stream[-2] = (uint8_t)state;
        stream[-1] = (uint8_t)(state >> 8);
        stream -= 2 * full;
        state >>= 16 * full;
        encoder->states[i % FLOATS_LANES] =
            state + state / frequency * others + first_slot_of(entry);
    }
    encoder->stream = stream;
}

static void portable_decode(struct floats_decoder *decoder, uint8_t *data, size_t count)
{
    const uint8_t *stream = decoder->stream, *const rests = decoder->rests;
    const bool exchanged = decoder->exchanged;

    for (size_t round = 0; round < count && stream <= rests; round += FLOATS_LANES) {
        uint8_t symbols[FLOATS_LANES];

        for (size_t lane = 0; lane < FLOATS_LANES; lane++) {
            uint32_t state = decoder->states[lane];
            const uint32_t entry = decoder->entries[state % FLOATS_SLOTS];
            const uint32_t word = stream[0] | (uint32_t)stream[1] << 8;
            uint32_t empty;

            state -= state / FLOATS_SLOTS * (entry >> FLOATS_OTHERS_SHIFT) + first_slot_of(entry);
            empty = state < FLOATS_STATE_MINIMUM;
            decoder->states[lane] = state << 16 * empty | (word & -empty);
            stream += (size_t)2 * empty;
            symbols[lane] = (uint8_t)entry;
        }
        for (size_t lane = 0; lane < FLOATS_LANES; lane++)
            portable_join(symbols[lane], rests[round + lane], exchanged, data + 2 * (round + lane));
    }
    decoder->stream = stream;
}

const struct floats_kernel floats_portable = {.split = portable_split,
                                              .count = portable_count,
                                              .encode = portable_encode,
                                              .decode = portable_decode};
