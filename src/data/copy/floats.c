/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/floats.h"

#include <endian.h>
#include <errno.h>
#include <string.h>

#include "data/copy/floats-kernel.h"

enum {
    STATES_BYTES = FLOATS_LANES * sizeof(uint32_t),
    HEAD_BYTES_MAXIMUM = 1 + 2 * FLOATS_SYMBOLS + STATES_BYTES, /* all before the stream */
    LONG_FREQUENCY = 128,                                       /* needs two bytes */
};

_Static_assert(FLOATS_BYTES_MINIMUM > 2 * FLOATS_ROUND_BYTES, "kernels read ahead into the rests");

/* The parts of the data: a byte or none, whole rounds of numbers, and what remains. */
struct floats_parts {
    size_t before, count, after;
};

static struct floats_parts parts_of(unsigned layout, size_t length)
{
    const size_t before = layout & FLOATS_ODD, after = (length - before) % FLOATS_ROUND_BYTES;

    return (struct floats_parts){before, (length - before - after) / 2, after};
}

static uint32_t make_entry(uint32_t symbol, uint32_t first, uint32_t frequency)
{
    return symbol | first << FLOATS_FIRST_SHIFT | (FLOATS_SLOTS - frequency) << FLOATS_OTHERS_SHIFT;
}

const struct floats_kernel *floats_kernel_for(enum vectors vectors)
{
#if COPY_WIDE
    static const struct floats_kernel kernels[] = {
        [VECTORS_AVX2] = {floats_split_avx2, floats_count_avx2, floats_encode_avx2,
                          floats_decode_avx2},
        [VECTORS_AVX512] = {floats_split_avx2, floats_count_avx2, floats_encode_avx2,
                            floats_decode_avx512}};

    if (vectors != VECTORS_PORTABLE)
        return &kernels[vectors];
#endif
    (void)vectors;
    return &floats_portable;
}

const struct floats_kernel *floats_best(void)
{
    return floats_kernel_for(vectors_widest());
}

static uint32_t *find_largest(uint32_t frequencies[FLOATS_SYMBOLS])
{
    size_t largest = 0;

    for (size_t symbol = 1; symbol < FLOATS_SYMBOLS; symbol++) {
        if (frequencies[symbol] > frequencies[largest])
            largest = symbol;
    }
    return &frequencies[largest];
}

/* Scales counts that add up to `count` to FLOATS_SLOTS. Each symbol that occurs keeps a slot. */
static void scale_counts(uint32_t frequencies[FLOATS_SYMBOLS], size_t count)
{
    uint32_t sum = 0;

    for (size_t symbol = 0; symbol < FLOATS_SYMBOLS; symbol++) {
        uint32_t *frequency = &frequencies[symbol];

        if (*frequency == 0)
            continue;
        *frequency = (uint32_t)(((uint64_t)*frequency * FLOATS_SLOTS + count / 2) / count);
        *frequency += *frequency == 0;
        sum += *frequency;
    }
    /* A frequent symbol misses a slot least. The largest frequency is above 16 here. */
    while (sum > FLOATS_SLOTS) {
        uint32_t *largest = find_largest(frequencies);
        const uint32_t excess = sum - FLOATS_SLOTS, most = *largest / 16;

        *largest -= excess < most ? excess : most;
        sum -= excess < most ? excess : most;
    }
    if (sum < FLOATS_SLOTS)
        *find_largest(frequencies) += FLOATS_SLOTS - sum;
}

/* Also fills the entries. Returns the end of what it has written. */
static uint8_t *write_frequencies(uint8_t *position, struct floats_encoder *encoder)
{
    const uint32_t *frequencies = encoder->frequencies;

    for (uint32_t symbol = 0, first = 0; first < FLOATS_SLOTS; symbol++) {
        uint8_t absent = 0;

        for (; frequencies[symbol] == 0; symbol++)
            absent++;
        if (absent > 0) {
            *position++ = 0;
            *position++ = absent;
        }
        if (frequencies[symbol] >= LONG_FREQUENCY)
            *position++ = (uint8_t)(LONG_FREQUENCY + (frequencies[symbol] >> 8));
        *position++ = (uint8_t)frequencies[symbol];
        encoder->entries[symbol] = make_entry(symbol, first, frequencies[symbol]);
        first += frequencies[symbol];
    }
    return position;
}

/* The buffer has room for the head and for a word of the stream for each number. The rests and the
 * other bytes follow, and then the symbols. */
size_t floats_buffer_size(size_t length)
{
    return HEAD_BYTES_MAXIMUM + 2 * length;
}

const void *floats_encode(const struct floats_kernel *kernel, unsigned layout, const void *data,
                          size_t length, void *buffer, size_t *ret_length)
{
    const struct floats_parts parts = parts_of(layout, length);
    const uint8_t *numbers = (const uint8_t *)data + parts.before;
    uint8_t *rests = (uint8_t *)buffer + HEAD_BYTES_MAXIMUM + 2 * parts.count;
    uint8_t head[HEAD_BYTES_MAXIMUM], *position, *end;
    struct floats_encoder encoder = {.stream = rests, .exchanged = layout & FLOATS_EXCHANGED};

    end = mempcpy(rests + parts.count, data, parts.before);
    end = mempcpy(end, numbers + 2 * parts.count, parts.after);
    kernel->split(numbers, parts.count, encoder.exchanged, end, rests);
    kernel->count(end, parts.count, encoder.exchanged, encoder.frequencies);
    scale_counts(encoder.frequencies, parts.count);
    head[0] = (uint8_t)layout;
    position = write_frequencies(head + 1, &encoder);
    for (size_t lane = 0; lane < FLOATS_LANES; lane++)
        encoder.states[lane] = FLOATS_STATE_MINIMUM;
    kernel->encode(&encoder, end, parts.count);
    for (size_t lane = 0; lane < FLOATS_LANES; lane++) {
        const uint32_t state = htole32(encoder.states[lane]);

        position = mempcpy(position, &state, sizeof state);
    }
    encoder.stream -= position - head;
    *ret_length = (size_t)(end - encoder.stream);
    return memcpy(encoder.stream, head, (size_t)(position - head));
}

/* In steps that compilers turn into vector instructions. */
static void fill_slots(uint32_t *slots, size_t count, uint32_t entry)
{
    enum { STEP = 8 };

    for (; count >= STEP; count -= STEP, slots += STEP) {
        for (size_t i = 0; i < STEP; i++)
            slots[i] = entry;
    }
    while (count > 0)
        slots[--count] = entry;
}

/* This and read_states() advance the stream, which begins with the head. */
static bool read_frequencies(struct floats_decoder *decoder)
{
    for (uint32_t symbol = 0, first = 0; first < FLOATS_SLOTS;) {
        uint32_t frequency;

        if (decoder->rests - decoder->stream < 2 || symbol >= FLOATS_SYMBOLS)
            return false;
        frequency = *decoder->stream++;
        if (frequency == 0) {
            const uint8_t absent = *decoder->stream++;

            if (absent == 0)
                return false;
            symbol += absent;
            continue;
        }
        if (frequency >= LONG_FREQUENCY) {
            frequency = (frequency - LONG_FREQUENCY) << 8 | *decoder->stream++;
            if (frequency < LONG_FREQUENCY)
                return false;
        }
        if (frequency > FLOATS_SLOTS - first)
            return false;
        fill_slots(decoder->entries + first, frequency, make_entry(symbol++, first, frequency));
        first += frequency;
    }
    return true;
}

static bool read_states(struct floats_decoder *decoder)
{
    if (decoder->rests - decoder->stream < STATES_BYTES)
        return false;
    memcpy(decoder->states, decoder->stream, STATES_BYTES);
    decoder->stream += STATES_BYTES;
    for (size_t lane = 0; lane < FLOATS_LANES; lane++) {
        decoder->states[lane] = le32toh(decoder->states[lane]);
        if (decoder->states[lane] < FLOATS_STATE_MINIMUM || decoder->states[lane] > INT32_MAX)
            return false;
    }
    return true;
}

/* Whether the decoder has arrived where the encoder began. */
static bool decoder_is_finished(const struct floats_decoder *decoder)
{
    for (size_t lane = 0; lane < FLOATS_LANES; lane++) {
        if (decoder->states[lane] != FLOATS_STATE_MINIMUM)
            return false;
    }
    return decoder->stream == decoder->rests;
}

int floats_decode(const struct floats_kernel *kernel, const void *encoded, size_t encoded_length,
                  void *data, size_t length)
{
    const uint8_t *const bytes = encoded;
    const unsigned layout = encoded_length > 0 ? bytes[0] : FLOATS_LAYOUT_COUNT;
    struct floats_decoder decoder;
    struct floats_parts parts;

    if (layout >= FLOATS_LAYOUT_COUNT || length < FLOATS_BYTES_MINIMUM)
        return -EBADMSG;
    parts = parts_of(layout, length);
    if (encoded_length <= length - parts.count)
        return -EBADMSG;
    decoder.stream = bytes + 1;
    decoder.rests = bytes + encoded_length - (length - parts.count);
    decoder.exchanged = layout & FLOATS_EXCHANGED;
    if (!read_frequencies(&decoder) || !read_states(&decoder))
        return -EBADMSG;
    kernel->decode(&decoder, (uint8_t *)data + parts.before, parts.count);
    memcpy(data, decoder.rests + parts.count, parts.before);
    memcpy((uint8_t *)data + length - parts.after, bytes + encoded_length - parts.after,
           parts.after);
    return decoder_is_finished(&decoder) ? 0 : -EBADMSG;
}
