/* SPDX-License-Identifier: Apache-2.0 */
/* Which failures of a restore are attributed to an image that hangs or fails. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "operations/restore/container/target.h"

static int read_errno; /* 0: the read hangs */

struct prefetch_trouble
find_imitated_trouble(const struct file_prefetch *prefetch,
                      unsigned seconds) __asm__("__wrap_file_prefetch_find_trouble");

struct prefetch_trouble find_imitated_trouble(const struct file_prefetch *prefetch,
                                              unsigned seconds)
{
    (void)prefetch;
    (void)seconds;
    return (struct prefetch_trouble){text_copy("/library"), read_errno};
}

static void expect_blame(const char *code, int number, bool is_blamed)
{
    const struct container_restore_request request = {.image = "server:1"};
    struct container_restore restore = {.request = &request};
    CLEANUP(error_done) struct error error = ERROR_INIT;

    read_errno = number;
    (void)error_set(&error, code, 0, "A step has failed");
    target_blame_image(&restore, &error);
    assert_string_equal(error.code, is_blamed ? "image-unreadable" : code);
}

static void test_a_stall_explains_only_a_step_that_has_waited(void **state)
{
    (void)state;
    expect_blame("restore-timeout", 0, true);
    expect_blame("criu-failed", 0, true);
    expect_blame("canary-silent", 0, true);
    expect_blame("file-changed", 0, false);
    expect_blame("snapshot-damaged", 0, false);
    expect_blame("canary-differs", 0, false);
    expect_blame("interrupted", 0, false);
}

static void test_a_failed_read_explains_no_fault_of_the_snapshot(void **state)
{
    (void)state;
    expect_blame("criu-failed", EIO, true);
    expect_blame("file-changed", EIO, true);
    expect_blame("snapshot-damaged", EIO, false);
    expect_blame("store-timeout", EIO, false);
    expect_blame("target-image", EIO, false);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_stall_explains_only_a_step_that_has_waited),
        cmocka_unit_test(test_a_failed_read_explains_no_fault_of_the_snapshot),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
