/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>

#include "base/basic/cleanup.h"
#include "data/copy/compression.h"
#include "fixture.h"

enum { SIZE = 256 << 10 };

static unsigned char data[SIZE], result[SIZE + 1];

static void only_the_exact_length_is_accepted(void **state)
{
    CLEANUP(compressor_done) struct compressor compressor = {0};

    (void)state;
    for (size_t at = 0; at < SIZE; at += 512)
        fixture_fill(data + at, 512, 1 + at / 4096);
    for (enum compression method = COMPRESSION_LZ4; method <= COMPRESSION_ZSTD; method++) {
        size_t length = 0;
        const char *packed;

        assert_int_equal(compressor_pack(&compressor, method, data, SIZE, &length), 0);
        assert_in_range(length, 1, SIZE / 4);
        packed = compressor.output;
        assert_int_equal(compression_unpack(method, packed, length, result, SIZE), 0);
        assert_memory_equal(result, data, SIZE);
        assert_int_equal(compression_unpack(method, packed, length, result, SIZE - 1), -EBADMSG);
        assert_int_equal(compression_unpack(method, packed, length, result, SIZE + 1), -EBADMSG);
        assert_int_equal(compression_unpack(method, packed, length - 1, result, SIZE), -EBADMSG);
        assert_int_equal(compression_unpack(method, data, length, result, SIZE), -EBADMSG);
    }
}

/* The speeds are so extreme that the time of the sample does not matter. */
static void the_choice_depends_on_data_and_store(void **state)
{
    CLEANUP(compressor_done) struct compressor compressor = {0};

    (void)state;
    fixture_fill(data, SIZE, 1);
    assert_int_equal(compressor_choose(&compressor, data, SIZE, 1), COMPRESSION_NONE);
    for (size_t at = 1; at < SIZE; at += 2)
        data[at] &= 0x83; /* numbers of 16 bits with few exponents */
    assert_int_equal(compressor_choose(&compressor, data, SIZE, 1), COMPRESSION_ZSTD);
    assert_int_equal(compressor_choose(&compressor, data, SIZE, 1e18), COMPRESSION_NONE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_the_exact_length_is_accepted),
        cmocka_unit_test(the_choice_depends_on_data_and_store),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
