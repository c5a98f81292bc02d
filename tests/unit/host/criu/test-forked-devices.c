/* SPDX-License-Identifier: Apache-2.0 */
/* What CRIU gets to see of /proc/<pid>/smaps (src/host/criu/inside/memory/forked-devices.h). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/text.h"
#include "host/criu/inside/memory/forked-devices.h"

static void expect(const char *text, const char *expected)
{
    char *copy = text_copy(text);
    size_t length = forked_devices_remove(copy, strlen(copy));

    copy[length] = 0;
    assert_string_equal(copy, expected);
    free(copy);
}

static void test_devices_become_memory(void **state)
{
    (void)state;
    expect("7f10c2a00000-7f10c2c00000 rw-s 00000000 00:05 856                        /dev/nvidia0\n"
           "Size:               2048 kB\n"
           "VmFlags: rd wr sh mr mw me ms pf io de dd sd \n"
           "7f10c2c00000-7f10c2c01000 rw-p 00000000 00:00 0 \n"
           "Size:                  4 kB\n"
           "VmFlags: rd wr mr mw me ac \n",
           "7f10c2a00000-7f10c2c00000 rw-p 00000000 00:00 0 \n"
           "Size:               2048 kB\n"
           "VmFlags: nr \n"
           "7f10c2c00000-7f10c2c01000 rw-p 00000000 00:00 0 \n"
           "Size:                  4 kB\n"
           "VmFlags: rd wr mr mw me ac \n");
}

static void test_other_mappings_stay(void **state)
{
    static const char text[] =
        "00400000-00401000 r-xp 00000000 08:01 12                                 /dev/nvidi\n"
        "VmFlags: rd ex mr mw me \n"
        "b0400000-b0401000 r-xp 00000000 08:01 12                                 "
        "/home/dev/nvidia0\n"
        "VmFlags: rd ex mr mw me \n"
        "ffffffffff600000-ffffffffff601000 --xp 00000000 00:00 0                  [vsyscall]\n"
        "VmFlags: ex";

    (void)state;
    expect(text, text);
    expect("", "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_devices_become_memory),
        cmocka_unit_test(test_other_mappings_stay),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
