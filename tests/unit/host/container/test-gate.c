/* SPDX-License-Identifier: Apache-2.0 */
/* Tests host/container/gate.h on a kernel without CONFIG_FANOTIFY_ACCESS_PERMISSIONS: this file has
 * the system calls of such a kernel. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <sys/fanotify.h>

#include "host/container/gate.h"

int fanotify_init(unsigned flags, unsigned event_flags)
{
    (void)flags;
    (void)event_flags;
    return open("/dev/null", O_RDONLY | O_CLOEXEC);
}

int fanotify_mark(int group, unsigned flags, uint64_t mask, int directory, const char *path)
{
    (void)group;
    (void)flags;
    (void)directory;
    (void)path;
    errno = mask & (FAN_OPEN_PERM | FAN_OPEN_EXEC_PERM | FAN_ACCESS_PERM) ? EINVAL : 0;
    return errno ? -1 : 0;
}

static void test_no_permission_events(void **state)
{
    struct error error = ERROR_INIT;

    (void)state;
    assert_int_equal(container_gate_create(&error), -EINVAL);
    assert_string_equal(error.code, "target-open");
    error_done(&error);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_no_permission_events)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
