/* SPDX-License-Identifier: Apache-2.0 */
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/gpu/driver/huge-pages.h"

enum { TIMEOUT_MSEC = 10000 };

static char setting[] = "/tmp/test-huge-pages-XXXXXX";

static void set_to(const char *text)
{
    assert_int_equal(file_write_atomic(AT_FDCWD, setting, text, strlen(text)), 0);
}

static bool is(const char *text)
{
    CLEANUP(free_ptr) char *seen = NULL;

    assert_int_equal(file_read(AT_FDCWD, setting, 100, &seen, NULL), 0);
    return text_equal(seen, text);
}

static void setting_changes_for_a_while(void **state)
{
    struct huge_pages pages;

    (void)state;
    set_to("always [madvise] never\n");
    pages = huge_pages_begin(setting);
    assert_true(is("always"));
    huge_pages_end(&pages);
    assert_true(is("madvise"));
}

static void other_settings_stay(void **state)
{
    static const char *const others[] = {"[always] madvise never\n", "always madvise [never]\n",
                                         ""};

    (void)state;
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        struct huge_pages pages;

        set_to(others[i]);
        pages = huge_pages_begin(setting);
        assert_true(is(others[i]));
        huge_pages_end(&pages);
        assert_true(is(others[i]));
    }
}

static void killed_caller_leaves_no_change(void **state)
{
    int status;
    pid_t pid;

    (void)state;
    set_to("always [madvise] never\n");
    pid = fork();
    if (pid == 0) {
        struct huge_pages pages = huge_pages_begin(setting);

        (void)pages;
        (void)raise(is("always") ? SIGKILL : SIGTERM);
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
    for (unsigned waited = 0; !is("madvise") && waited < TIMEOUT_MSEC; waited += 10)
        clock_sleep_msec(10);
    assert_true(is("madvise"));
}

static void killed_helper_leaves_no_change(void **state)
{
    struct huge_pages pages;

    (void)state;
    set_to("always [madvise] never\n");
    pages = huge_pages_begin(setting);
    assert_int_equal(kill(pages.leaf.pid, SIGKILL), 0);
    huge_pages_end(&pages);
    assert_true(is("madvise"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(setting_changes_for_a_while),
        cmocka_unit_test(other_settings_stay),
        cmocka_unit_test(killed_caller_leaves_no_change),
        cmocka_unit_test(killed_helper_leaves_no_change),
    };
    int fd = mkstemp(setting), failed;

    if (fd < 0)
        return 1;
    (void)close(fd);
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    (void)unlink(setting);
    return failed;
}
