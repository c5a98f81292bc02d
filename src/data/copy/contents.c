/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/contents.h"

#include <pthread.h>
#include <stdint.h>
#include <string.h>

#include "data/copy/floats-kernel.h"

enum {
    SPOTS = 32,
    SPOT_BYTES = 32,
    SAMPLE_BYTES = SPOTS * SPOT_BYTES,
    NUMBERS = SAMPLE_BYTES / 2,
    LENGTH_MINIMUM = 2 * SAMPLE_BYTES,
    VALUES = 256,
    /* Entropy is counted in integers, because logarithms of libraries differ in the last bit. */
    BIT = 1 << 12,
    FLAT_ENTROPY = 29 * BIT / 4,   /* of a byte. Coding it would save less than a tenth. */
    SYMBOL_ENTROPY = 13 * BIT / 2, /* fp16 has about 5.5 bits, and bf16 2.6 */
};

static uint32_t logarithms[SAMPLE_BYTES + 1]; /* to the base 2, times BIT */
/* Each count times its logarithm, and 1 in the high half unless it is 0: two sums for one load. */
static uint64_t terms[SAMPLE_BYTES + 1];

/* Squaring doubles the logarithm, so each step shows one more of its bits. */
static void prepare_logarithms(void)
{
    for (uint32_t number = 1; number <= SAMPLE_BYTES; number++) {
        uint32_t result = 31 - (uint32_t)__builtin_clz(number);
        uint64_t mantissa = (uint64_t)number << (30 - result);

        for (unsigned unit = 1; unit < BIT; unit *= 2) {
            const uint64_t square = mantissa * mantissa >> 30, bit = square >> 31;

            result = 2 * result + (uint32_t)bit;
            mantissa = square >> bit;
        }
        logarithms[number] = result;
        terms[number] = (uint64_t)number * result | UINT64_C(1) << 32;
    }
}

/* A small sample seems more orderly than the whole. The last term is Miller's correction. */
static uint32_t estimate_entropy(const uint16_t counts[VALUES], uint32_t total)
{
    uint64_t sums = 0;
    uint32_t found;

#pragma GCC unroll 8
    for (size_t value = 0; value < VALUES; value++)
        sums += terms[counts[value]];
    found = (uint32_t)(sums >> 32);
    return logarithms[total] - (uint32_t)sums / total + (found - 1) * (BIT * 72 / 100) / total;
}

static uint32_t entropy_of_bytes(const uint8_t *bytes, uint32_t count)
{
    uint16_t counts[VALUES] = {0};

#pragma GCC unroll 8
    for (size_t i = 0; i < count; i++)
        counts[bytes[i]]++;
    return estimate_entropy(counts, count);
}

struct sample {
    uint8_t bytes[2][SAMPLE_BYTES]; /* of the spots, and of the spots one byte further on */
    uint8_t symbols[FLOATS_LAYOUT_COUNT][NUMBERS], rests[FLOATS_LAYOUT_COUNT][NUMBERS];
};

static void take_sample(const uint8_t *data, size_t length, struct sample *sample)
{
    const size_t stride = (length - SPOT_BYTES - 1) / (SPOTS - 1) / 2 * 2;

    for (size_t spot = 0; spot < SPOTS; spot++) {
        memcpy(sample->bytes[0] + spot * SPOT_BYTES, data + spot * stride, SPOT_BYTES);
        memcpy(sample->bytes[1] + spot * SPOT_BYTES, data + spot * stride + 1, SPOT_BYTES);
    }
    for (unsigned layout = 0; layout < FLOATS_LAYOUT_COUNT; layout++)
        floats_best()->split(sample->bytes[layout & FLOATS_ODD], NUMBERS, layout & FLOATS_EXCHANGED,
                             sample->symbols[layout], sample->rests[layout]);
}

struct contents contents_classify(const void *data, size_t length)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    uint32_t bytes, least = UINT32_MAX;
    unsigned best = 0;
    struct sample sample;

    if (length < LENGTH_MINIMUM)
        return (struct contents){.kind = CONTENTS_MIXED};
    (void)pthread_once(&once, prepare_logarithms);
    take_sample(data, length, &sample);
    bytes = entropy_of_bytes(sample.bytes[0], SAMPLE_BYTES);
    for (unsigned layout = 0; layout < FLOATS_LAYOUT_COUNT; layout++) {
        const uint32_t symbols = entropy_of_bytes(sample.symbols[layout], NUMBERS);

        if (symbols < least) {
            least = symbols;
            best = layout;
        }
    }
    /* The codec has to beat a code for single bytes. It stores the rests, so these must be flat. */
    if (least < SYMBOL_ENTROPY && 8 * BIT + least < 2 * bytes &&
        entropy_of_bytes(sample.rests[best], NUMBERS) >= FLAT_ENTROPY)
        return (struct contents){.kind = CONTENTS_FLOATS, .layout = best};
    return (struct contents){.kind = bytes >= FLAT_ENTROPY ? CONTENTS_FLAT : CONTENTS_MIXED};
}
