/* SPDX-License-Identifier: Apache-2.0 */
/* The memory that imitated control groups leave. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"

/* `files` has paths and contents in turn, of a group and of its child "a", which is asked. */
static void expect_left(uint64_t hard, uint64_t soft, const char *const *files)
{
    char top[] = "/tmp/stasis-cgroups.XXXXXX";
    CLEANUP(free_ptr) char *inner = text_format("%s/a", mkdtemp(top));
    CLEANUP(close_fd) int directory = open(top, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct memory_left left;

    assert_int_equal(directory_create_all(inner, 0700), 0);
    for (; *files; files += 2)
        assert_int_equal(file_write_ordered(directory, files[0], files[1], strlen(files[1])), 0);
    left = cgroup_memory_left_in(inner);
    assert_int_equal(directory_remove_all(AT_FDCWD, top), 0);
    assert_int_equal(left.hard, hard);
    assert_int_equal(left.soft, soft);
}

#define FILES(...) ((const char *const[]){__VA_ARGS__, NULL})

static void a_hard_limit_is_also_the_soft_one(void **state)
{
    (void)state;
    expect_left(UINT64_MAX, UINT64_MAX, FILES("a/memory.max", "max\n", "a/memory.high", "max\n"));
    expect_left(
        900, 900,
        FILES("a/memory.max", "1000\n", "a/memory.high", "2000\n", "a/memory.current", "100\n"));
    expect_left(900, 900,
                FILES("a/memory.limit_in_bytes", "1000\n", "a/memory.usage_in_bytes", "100\n"));
}

static void memory_high_lowers_only_the_soft_amount(void **state)
{
    (void)state;
    expect_left(930, 430,
                FILES("a/memory.max", "1000\n", "a/memory.high", "500\n", "a/memory.current",
                      "100\n", "a/memory.stat", "anon 70\ninactive_file 20\nactive_file 10\n"));
    expect_left(UINT64_MAX, 0, FILES("a/memory.high", "500\n", "a/memory.current", "600\n"));
    expect_left(1000, 300,
                FILES("a/memory.max", "1000\n", "memory.high", "500\n", "memory.current", "200\n"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_hard_limit_is_also_the_soft_one),
        cmocka_unit_test(memory_high_lowers_only_the_soft_amount),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
