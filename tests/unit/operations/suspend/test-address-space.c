/* SPDX-License-Identifier: Apache-2.0 */
/* Tests operations/suspend/address-space.h with memory maps as a driver leaves them behind. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/basic/text.h"
#include "operations/suspend/address-space.h"

/* A reservation of the driver, memory on the GPU, a low mapping, and a file of the program. */
#define BEFORE                                                             \
    "200600000-200800000 rw-s 00000000 00:05 12   /dev/nvidia0\n"          \
    "7f0000000000-7f0000400000 rw-s 00000000 00:05 12   /dev/nvidia0\n"    \
    "7f0000400000-7f0000600000 rw-s 00000000 00:05 14   /dev/nvidia-uvm\n" \
    "7f0000800000-7f0000801000 r--p 00000000 08:01 99   /usr/lib/libcuda.so\n"

static uint64_t open_after(const char *after)
{
    struct mapping_table before = MAPPING_TABLE_INIT, now = MAPPING_TABLE_INIT;
    uint64_t found;

    assert_int_equal(mapping_table_parse(text_copy(BEFORE), &before), 0);
    assert_int_equal(mapping_table_parse(text_copy(after), &now), 0);
    found = address_space_find_open(&before, &now);
    mapping_table_done(&before);
    mapping_table_done(&now);
    return found;
}

static void test_reserved(void **state)
{
    (void)state;
    assert_int_equal(open_after(BEFORE), 0);
    assert_int_equal(open_after("7f0000000000-7f0000600000 ---p 00000000 00:00 0 \n"), 0);
    assert_int_equal(open_after("7e0000000000-7f0000100000 ---p 00000000 00:00 0 \n"
                                "7f0000100000-7f0001600000 ---p 00000000 00:00 0 \n"),
                     0);
}

static void test_open(void **state)
{
    (void)state;
    assert_int_equal(open_after("7f0000000000-7f0000400000 ---p 00000000 00:00 0 \n"),
                     0x7f0000400000);
    assert_int_equal(open_after("7f0000001000-7f0000600000 ---p 00000000 00:00 0 \n"),
                     0x7f0000000000);
    assert_int_equal(open_after("7f0000000000-7f0000200000 ---p 00000000 00:00 0 \n"
                                "7f0000201000-7f0000600000 ---p 00000000 00:00 0 \n"),
                     0x7f0000200000);
    assert_int_equal(open_after("400000-401000 r-xp 00000000 08:01 7   /bin/true\n"),
                     0x7f0000000000);
}

/* A thread has already mapped memory there. */
static void test_taken_by_others(void **state)
{
    (void)state;
    assert_int_equal(open_after("7f0000000000-7f0000300000 ---p 00000000 00:00 0 \n"
                                "7f0000300000-7f0000310000 rw-p 00000000 00:00 0 \n"
                                "7f0000310000-7f0000600000 ---p 00000000 00:00 0 \n"),
                     0x7f0000300000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_reserved),
        cmocka_unit_test(test_open),
        cmocka_unit_test(test_taken_by_others),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
