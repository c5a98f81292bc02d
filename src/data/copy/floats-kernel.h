/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The inner loops of floats.h. Each of 32 lanes has a state of rANS, and all share one stream of
 * 16-bit words. A round takes one number for each lane, so the lanes can work at the same time.
 */
#pragma once

#include "data/copy/floats.h"

enum {
    FLOATS_LANES = 32,
    FLOATS_ROUND_BYTES = 2 * FLOATS_LANES, /* of numbers; also the most that it has of the stream */
    FLOATS_SYMBOLS = 256,
    FLOATS_SLOT_BITS = 12,
    FLOATS_SLOTS = 1 << FLOATS_SLOT_BITS, /* the sum of all frequencies */
    /* States stay below 2^31, because AVX2 compares and converts only signed numbers. */
    FLOATS_STATE_MINIMUM = 1 << 15,
    /* A state that reaches its symbol's frequency times 2^this would grow beyond that limit. */
    FLOATS_FULL_BITS = 31 - FLOATS_SLOT_BITS,
    /* An entry has the symbol in its lowest byte, then the first slot of the symbol, and then the
     * number of slots that other symbols have. Unlike the frequency, that fits into 12 bits. */
    FLOATS_FIRST_SHIFT = 8,
    FLOATS_OTHERS_SHIFT = FLOATS_FIRST_SHIFT + FLOATS_SLOT_BITS,
};

static inline uint32_t floats_frequency_of(uint32_t entry)
{
    return FLOATS_SLOTS - (entry >> FLOATS_OTHERS_SHIFT);
}

struct floats_encoder {
    uint32_t states[FLOATS_LANES];
    uint32_t frequencies[FLOATS_SYMBOLS], entries[FLOATS_SYMBOLS];
    uint8_t *stream; /* grows downwards; a kernel may overwrite 16 bytes below it */
    bool exchanged;
};

struct floats_decoder {
    uint32_t states[FLOATS_LANES];
    uint32_t entries[FLOATS_SLOTS];
    const uint8_t *stream;
    const uint8_t *rests; /* the stream ends here; at least FLOATS_ROUND_BYTES can be read */
    bool exchanged;
};

/* `count` is the number of numbers, a multiple of FLOATS_LANES. */
typedef void floats_split_loop(const uint8_t *data, size_t count, bool exchanged, uint8_t *symbols,
                               uint8_t *rests);
/* Adds to `counts`. */
typedef void floats_count_loop(const uint8_t *symbols, size_t count, bool exchanged,
                               uint32_t counts[FLOATS_SYMBOLS]);
/* From the last symbol to the first. */
typedef void floats_encode_loop(struct floats_encoder *encoder, const uint8_t *symbols,
                                size_t count);
/* Stops after a round that has taken the stream beyond its end. */
typedef void floats_decode_loop(struct floats_decoder *decoder, uint8_t *data, size_t count);

struct floats_kernel {
    floats_split_loop *split;
    floats_count_loop *count;
    floats_encode_loop *encode;
    floats_decode_loop *decode;
};

/* Only for x86-64. */
floats_split_loop floats_split_avx2;
floats_count_loop floats_count_avx2;
floats_encode_loop floats_encode_avx2;
floats_decode_loop floats_decode_avx2, floats_decode_avx512;
