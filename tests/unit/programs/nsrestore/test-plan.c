/* SPDX-License-Identifier: Apache-2.0 */
/* Which plans nsrestore accepts (src/programs/nsrestore/plan.c). */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "programs/nsrestore/plan.h"

enum { FIRST_FD = 100, LAST_FD = 106 };

/* JSON in this file has single quotes. */
static const char valid_plan[] =
    "{'process': 100, 'holder': -1, 'carrier': 101, 'control': 102,"
    " 'namespaces': ['net', 'mnt'], 'mounts': [{'point': '/dev/shm', 'fd': 103}],"
    " 'criu': {'binary': '/criu', 'inside': '/inside.so', 'images': 104, 'work': 105,"
    " 'plugin': -1, 'users': -1, 'inherited': [106], 'least_pid': 77}}";

/* Reads the valid plan, with `replacement` instead of `original`. */
static int read_changed(const char *original, const char *replacement, struct plan *plan,
                        struct error *error)
{
    const char *found = strstr(valid_plan, original);
    CLEANUP(close_fd) int fd = memfd_create("plan", MFD_CLOEXEC);
    CLEANUP(free_ptr) char *text = NULL;

    assert_non_null(found);
    text = text_format("%.*s%s%s", (int)(found - valid_plan), valid_plan, replacement,
                       found + strlen(original));
    for (char *quote = strchr(text, '\''); quote; quote = strchr(quote, '\''))
        *quote = '"';
    assert_int_equal(file_write_all(fd, text, strlen(text)), 0);
    for (int number = FIRST_FD; number <= LAST_FD; number++)
        assert_int_equal(dup2(fd, number), number);
    return plan_read(fd, plan, error);
}

static void expect_refused(const char *original, const char *replacement, const char *part)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;
    CLEANUP(plan_done) struct plan plan = {0};

    if (read_changed(original, replacement, &plan, &error) != -EINVAL ||
        !strstr(error.message, part))
        fail_msg("%s instead of %s: no error about %s", replacement, original, part);
    assert_string_equal(error.code, "usage");
}

static void test_valid_plan(void **state)
{
    CLEANUP(plan_done) struct plan plan = {0};

    (void)state;
    assert_int_equal(read_changed("", "", &plan, NULL), 0);
    assert_int_equal(plan.process, 100);
    assert_int_equal(plan.holder, -1);
    assert_int_equal(plan.carrier, 101);
    assert_int_equal(plan.control, 102);
    assert_int_equal(plan.namespace_count, 2);
    assert_string_equal(plan.namespaces[1], "mnt");
    assert_int_equal(plan.mount_count, 1);
    assert_string_equal(plan.mounts[0].point, "/dev/shm");
    assert_int_equal(plan.mounts[0].fd, 103);
    assert_string_equal(plan.criu.binary, "/criu");
    assert_int_equal(plan.criu.images_directory, 104);
    assert_int_equal(plan.criu.work_directory, 105);
    assert_int_equal(plan.criu.inherited_count, 1);
    assert_int_equal(plan.criu.inherited[0], 106);
    assert_int_equal(plan.criu.least_pid, 77);
}

static void test_descriptors_become_close_on_exec(void **state)
{
    CLEANUP(plan_done) struct plan plan = {0};

    (void)state;
    assert_int_equal(read_changed("", "", &plan, NULL), 0);
    for (int fd = FIRST_FD; fd <= LAST_FD; fd++)
        assert_int_equal(fcntl(fd, F_GETFD), FD_CLOEXEC);
}

static void test_invalid_descriptors(void **state)
{
    (void)state;
    expect_refused("100", "-1", "process");
    expect_refused("'holder': -1,", "", "holder");
    expect_refused("101", "'101'", "carrier");
    expect_refused("102", "4294967398", "control"); /* 102 in 32 bits */
    expect_refused("104", "999", "images");         /* not open */
    expect_refused("[106]", "106", "inherited");
    expect_refused("[106]", "[-1, 106]", "inherited");
}

static void test_invalid_names(void **state)
{
    (void)state;
    expect_refused("'net'", "'../root'", "namespaces");
    expect_refused("'net'", "1", "namespaces");
    expect_refused("'net', 'mnt'", "", "namespaces");
    expect_refused("/dev/shm", "dev/shm", "mounts");
    expect_refused("'/criu'", "null", "criu");
}

static void test_invalid_json(void **state)
{
    (void)state;
    expect_refused(valid_plan, "[]", "JSON");
    expect_refused("}}", "}", "JSON");
    expect_refused("100", "100, 'process': 101", "JSON");
}

static void expect_maximum(const char *element, size_t maximum, const char *member)
{
    CLEANUP(plan_done) struct plan plan = {0};
    CLEANUP(free_ptr) char *list = text_copy(element);

    for (size_t i = 0; i < maximum; i++) {
        CLEANUP(free_ptr) char *shorter = list;

        list = text_format("%s,%s", element, shorter);
    }
    expect_refused(element, list, member);
    assert_int_equal(read_changed(element, list + strlen(element) + 1, &plan, NULL), 0);
}

static void test_lists_have_a_maximum(void **state)
{
    (void)state;
    expect_maximum("'net'", 15, "namespaces"); /* beside 'mnt' */
    expect_maximum("106", NSRESTORE_DESCRIPTORS_MAXIMUM, "inherited");
    expect_maximum("{'point': '/dev/shm', 'fd': 103}", NSRESTORE_DESCRIPTORS_MAXIMUM, "mounts");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_valid_plan),
        cmocka_unit_test(test_descriptors_become_close_on_exec),
        cmocka_unit_test(test_invalid_descriptors),
        cmocka_unit_test(test_invalid_names),
        cmocka_unit_test(test_invalid_json),
        cmocka_unit_test(test_lists_have_a_maximum),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
