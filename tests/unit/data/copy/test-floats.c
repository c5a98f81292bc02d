/* SPDX-License-Identifier: Apache-2.0 */
/* Each kernel of this processor does what the portable one does, with any bytes. All buffers have
 * their exact size, so that a sanitizer sees an access beyond them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "data/copy/floats.h"

enum { LONGEST = 48 << 10, DAMAGED_BYTES = 6000, HEAD_BYTES = 200 };

/* How symbols are distributed. Kernels have shortcuts for at most 16 frequent ones. */
static const struct shape {
    unsigned kinds, step; /* so many symbols, so far apart */
    bool halving;         /* each is half as frequent as the one before, instead of as frequent */
    unsigned outliers;    /* one symbol in so many has any value */
} shapes[] = {
    {1, 1, false, 0},    {1, 1, false, 9000}, {2, 255, false, 0},   {15, 1, false, 0},
    {16, 1, false, 0},   {17, 1, false, 0},   {16, 8, false, 0},    {16, 13, false, 2000},
    {22, 1, true, 0},    {22, 255, true, 0},  {22, 255, true, 700}, {14, 248, true, 300},
    {12, 255, true, 40}, {100, 1, false, 0},  {256, 1, false, 0},
};
enum { SHAPES = sizeof shapes / sizeof *shapes };

static unsigned seed;

static unsigned random_below(size_t limit)
{
    return (unsigned)rand_r(&seed) % (unsigned)limit;
}

static uint8_t *make_numbers(const struct shape *shape, unsigned layout, size_t length)
{
    const unsigned first = random_below(256) & (layout & FLOATS_EXCHANGED ? ~7U : ~0U);
    uint8_t *data = allocate(length);

    data[0] = data[length - 1] = (uint8_t)random_below(256);
    for (size_t i = layout & FLOATS_ODD; i + 1 < length; i += 2) {
        const unsigned kind =
            shape->halving ? (unsigned)__builtin_ctz((unsigned)rand_r(&seed) | 1U << shape->kinds)
                           : random_below(shape->kinds);
        const bool outlier = shape->outliers && random_below(shape->outliers) == 0;
        const unsigned symbol = outlier ? random_below(256) : (first + kind * shape->step) % 256;
        unsigned number = (random_below(1 << 16) & 0x807f) | symbol << 7;
        const unsigned difference = layout & FLOATS_EXCHANGED ? (number ^ number >> 7) & 7 : 0;

        number ^= difference | difference << 7;
        data[i] = (uint8_t)number;
        data[i + 1] = (uint8_t)(number >> 8);
    }
    return data;
}

static uint8_t *copy_exactly(const void *bytes, size_t size)
{
    return memcpy(allocate(size), bytes, size);
}

static uint8_t *encode_with(enum vectors vectors, unsigned layout, const uint8_t *data,
                            size_t length, size_t *ret_size)
{
    CLEANUP(free_ptr) void *buffer = allocate(floats_buffer_size(length));
    const void *encoded =
        floats_encode(floats_kernel_for(vectors), layout, data, length, buffer, ret_size);

    return copy_exactly(encoded, *ret_size);
}

/* Even what they write before they refuse is the same. `expected` may be NULL. */
static int decode_with_each(const uint8_t *bytes, size_t size, const uint8_t *expected,
                            size_t length)
{
    CLEANUP(free_ptr) uint8_t *encoded = copy_exactly(bytes, size);
    CLEANUP(free_ptr) uint8_t *portable = allocate(length);
    const int r = floats_decode(&floats_portable, encoded, size, portable, length);

    assert_true(!expected || memcmp(portable, expected, length) == 0);
    for (enum vectors vectors = VECTORS_AVX2; vectors <= vectors_widest(); vectors++) {
        CLEANUP(free_ptr) uint8_t *decoded = allocate(length);

        assert_int_equal(floats_decode(floats_kernel_for(vectors), encoded, size, decoded, length),
                         r);
        assert_true(memcmp(decoded, portable, length) == 0);
    }
    return r;
}

static void check_numbers(const uint8_t *data, unsigned layout, size_t length)
{
    size_t size = 0, other_size = 0;
    CLEANUP(free_ptr) uint8_t *encoded = encode_with(VECTORS_PORTABLE, layout, data, length, &size);

    for (enum vectors vectors = VECTORS_AVX2; vectors <= vectors_widest(); vectors++) {
        CLEANUP(free_ptr) uint8_t *other = encode_with(vectors, layout, data, length, &other_size);

        assert_int_equal(other_size, size);
        assert_true(memcmp(other, encoded, size) == 0);
    }
    assert_int_equal(decode_with_each(encoded, size, data, length), 0);
}

static void kernels_give_the_same_bytes_and_get_them_back(void **state)
{
    (void)state;
    seed = 1;
    for (const struct shape *shape = shapes; shape < shapes + SHAPES; shape++) {
        for (unsigned i = 0; i < 96; i++) {
            const unsigned layout = random_below(FLOATS_LAYOUT_COUNT);
            const size_t length = FLOATS_BYTES_MINIMUM + (i < 72 ? i : random_below(LONGEST));
            CLEANUP(free_ptr) uint8_t *data = make_numbers(shape, layout, length);

            check_numbers(data, layout, length);
        }
    }
}

/* As where one tensor ends within a chunk. A sample of the symbols can miss the short one. */
static void a_part_may_have_other_symbols(void **state)
{
    (void)state;
    seed = 2;
    for (unsigned i = 0; i < 60; i++) {
        const size_t length = 2 + random_below(LONGEST >> (1 + i % 8));
        CLEANUP(free_ptr) uint8_t *data = make_numbers(&shapes[i % SHAPES], 0, LONGEST);
        CLEANUP(free_ptr) uint8_t *part = make_numbers(&shapes[random_below(SHAPES)], 0, length);

        memcpy(data + random_below(LONGEST - length), part, length);
        check_numbers(data, 0, LONGEST);
    }
}

/* A lane that counts in a byte must not overflow. */
static void long_runs_of_a_symbol_are_counted(void **state)
{
    CLEANUP(free_ptr) uint8_t *data = allocate(LONGEST);

    (void)state;
    memset(data + LONGEST / 4, 1, LONGEST - LONGEST / 4);
    check_numbers(data, 0, LONGEST);
}

static void kernels_refuse_the_same_damage(void **state)
{
    (void)state;
    seed = 3;
    for (unsigned i = 0; i < SHAPES * FLOATS_LAYOUT_COUNT; i++) {
        const unsigned layout = i % FLOATS_LAYOUT_COUNT;
        const size_t length = DAMAGED_BYTES + random_below(DAMAGED_BYTES);
        CLEANUP(free_ptr)
        uint8_t *data = make_numbers(&shapes[i / FLOATS_LAYOUT_COUNT], layout, length);
        size_t size = 0;
        CLEANUP(free_ptr)
        uint8_t *encoded = encode_with(VECTORS_PORTABLE, layout, data, length, &size);
        unsigned refused = 0;

        for (unsigned k = 0; k < 40; k++) {
            /* Not in the rests, which only a digest can check. */
            const size_t at = random_below(k % 2 ? HEAD_BYTES : size - length / 2);
            const uint8_t change = (uint8_t)(1U << random_below(8));

            encoded[at] ^= change;
            refused += decode_with_each(encoded, size, NULL, length) == -EBADMSG;
            encoded[at] ^= change;
        }
        assert_in_range(refused, 20, 40);
        for (size_t missing = 1; missing <= size; missing += 1 + missing / 2)
            assert_int_equal(decode_with_each(encoded, size - missing, NULL, length), -EBADMSG);
        assert_int_equal(decode_with_each(encoded, size, NULL, length + 64), -EBADMSG);
        assert_int_equal(decode_with_each(encoded, size, NULL, length - 64), -EBADMSG);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(kernels_give_the_same_bytes_and_get_them_back),
        cmocka_unit_test(a_part_may_have_other_symbols),
        cmocka_unit_test(long_runs_of_a_symbol_are_counted),
        cmocka_unit_test(kernels_refuse_the_same_damage),
    };

    print_message("Kernels besides the portable one: %d\n", (int)vectors_widest());
    return cmocka_run_group_tests(tests, NULL, NULL);
}
