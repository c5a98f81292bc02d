/* SPDX-License-Identifier: Apache-2.0 */
/* The SELinux context of a tmpfs that a restore creates, and the mount options that name it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/mount.h"
#include "base/basic/text.h"
#include "operations/restore/container/target.h"

#define OF_CONTAINER "system_u:object_r:container_file_t:s0:c1,c2"
#define OF_POD "system_u:object_r:container_file_t:s0"
#define ROOT "1 0 0:1 / / rw - overlay overlay rw\n"

static void commas_in_quotes_belong_to_the_value(void **state)
{
    char text[] = "rw,context=\"" OF_CONTAINER "\",size=4k,open=\"a=b,c";
    const char *const expected[][2] = {
        {"rw", NULL}, {"context", OF_CONTAINER}, {"size", "4k"}, {"open", "a=b,c"}};
    char *cursor = text, *name, *value;

    (void)state;
    for (size_t i = 0; i < sizeof expected / sizeof expected[0]; i++) {
        assert_true(mount_option_next(&cursor, &name, &value));
        assert_string_equal(name, expected[i][0]);
        assert_true(text_equal(value, expected[i][1]));
    }
    assert_false(mount_option_next(&cursor, &name, &value));
}

/* `point`: where the target has the tmpfs that is replaced; NULL: it has none. */
static void expect_label(const char *mounts, const char *point, const char *expected)
{
    CLEANUP(mount_table_done) struct mount_table table = MOUNT_TABLE_INIT;
    CLEANUP(free_ptr) char *label = NULL;

    assert_int_equal(mount_table_parse(text_copy(mounts), &table), 0);
    label = target_mount_label(&table, point ? mount_table_find_path(&table, point) : NULL);
    assert_true(text_equal(label, expected));
}

static void the_context_is_that_of_the_target(void **state)
{
    static const char mounts[] =
        ROOT "2 1 0:2 / /dev rw - tmpfs tmpfs rw,context=\"" OF_CONTAINER "\",mode=755\n"
             "3 2 0:3 / /dev/shm rw - tmpfs shm rw,context=" OF_POD ",size=64k\n"
             "4 1 0:4 / /volume rw - tmpfs tmpfs rw,seclabel,rootcontext=u:r:t\n";

    (void)state;
    expect_label(mounts, "/dev/shm", OF_POD);
    expect_label(mounts, "/volume", OF_CONTAINER);
    expect_label(mounts, NULL, OF_CONTAINER);
    expect_label(ROOT "2 1 0:2 / /dev rw - tmpfs tmpfs rw,mode=755\n", "/dev", NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(commas_in_quotes_belong_to_the_value),
        cmocka_unit_test(the_context_is_that_of_the_target),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
