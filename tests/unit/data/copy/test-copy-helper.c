/* SPDX-License-Identifier: Apache-2.0 */
/* Helper processes: their results, their progress, and how they are given up. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/interrupt.h"
#include "data/copy/digest.h"
#include "data/copy/file.h"
#include "data/copy/helper.h"
#include "fixture.h"

struct seen_progress {
    uint64_t done, total;
    pthread_t thread;
};

static void check_progress(void *context, uint64_t done, uint64_t total)
{
    struct seen_progress *seen = context;

    assert_true(done >= seen->done && done <= total);
    assert_true(pthread_equal(pthread_self(), seen->thread));
    seen->done = done;
    seen->total = total;
}

static int helper_reports(void *context, const struct progress *progress, struct error *error)
{
    (void)error;
    for (uint64_t i = 0; i <= 100; i++)
        progress_update(progress, i, 100);
    *(int *)context = 42;
    return 7;
}

static int helper_fails(void *context, const struct progress *progress, struct error *error)
{
    (void)context;
    (void)progress;
    return error_set(error, "disk-full", ENOSPC, "no room");
}

static int helper_dies(void *context, const struct progress *progress, struct error *error)
{
    (void)context;
    (void)progress;
    (void)error;
    (void)raise(SIGKILL);
    return 0;
}

static int helper_waits(void *context, const struct progress *progress, struct error *error)
{
    (void)context;
    (void)progress;
    (void)error;
    while (pause() < 0)
        ;
    return 0;
}

static void test_helper(void **state)
{
    struct seen_progress seen = {.thread = pthread_self()};
    struct progress progress = {.update = check_progress, .context = &seen};
    struct error error = ERROR_INIT;
    int *shared = helper_memory(sizeof *shared);

    (void)state;
    assert_int_equal(helper_run(helper_reports, shared, &progress, NULL), 7);
    assert_int_equal(*shared, 42);
    assert_int_equal(seen.total, 100);
    assert_int_equal(helper_run(helper_fails, NULL, NULL, &error), -ENOSPC);
    assert_true(error_is(&error, "disk-full"));
    assert_int_equal(error.number, ENOSPC);
    assert_non_null(strstr(error.message, "no room"));
    assert_int_equal(helper_run(helper_dies, NULL, NULL, &error), -ECHILD);
    assert_true(error_is(&error, "helper-died"));
    error_done(&error);
    helper_memory_free(shared, sizeof *shared);
}

static void test_helper_is_given_up(void **state)
{
    struct helper *helper = NULL;

    (void)state;
    assert_int_equal(helper_start(helper_waits, NULL, HELPER_REPORTS, &helper, NULL), 0);
    assert_int_equal(helper_poll(helper, NULL), 0);
    helper_free(helper);
    helper_free(NULL);
}

static int helper_is_slow(void *context, const struct progress *progress, struct error *error)
{
    (void)context;
    (void)error;
    for (uint64_t done = 1; done <= 40; done++) {
        (void)usleep(100 * 1000);
        progress_update(progress, done, 40);
    }
    return 0;
}

static void test_helper_has_to_make_progress(void **state)
{
    struct helper *slow = NULL, *hung = NULL;
    struct error error = ERROR_INIT;

    (void)state;
    assert_int_equal(helper_start(helper_is_slow, NULL, HELPER_REPORTS, &slow, NULL), 0);
    helper_require_progress(slow, "The test", 3);
    assert_int_equal(helper_finish(slow, NULL, NULL), 0);
    helper_free(slow);
    assert_int_equal(helper_start(helper_waits, NULL, HELPER_REPORTS, &hung, NULL), 0);
    helper_require_progress(hung, "The test", 1);
    assert_true(helper_finish(hung, NULL, &error) < 0);
    assert_true(error_is(&error, "helper-hung"));
    helper_free(hung);
    error_done(&error);
}

static int helper_waits_for_another(void *context, const struct progress *progress,
                                    struct error *error)
{
    atomic_uint_least64_t *waits = context;

    (void)progress;
    (void)error;
    while (++*waits < 40)
        (void)usleep(100 * 1000);
    return 0;
}

static void test_helper_may_wait_for_another(void **state)
{
    atomic_uint_least64_t *waits =
        mmap(NULL, sizeof *waits, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    struct helper *helper = NULL;

    (void)state;
    assert_int_equal(helper_start(helper_waits_for_another, waits, HELPER_REPORTS, &helper, NULL),
                     0);
    helper_require_progress(helper, "The test", 3);
    helper_excuse_waits(helper, waits);
    assert_int_equal(helper_finish(helper, NULL, NULL), 0);
    helper_free(helper);
    assert_int_equal(munmap(waits, sizeof *waits), 0);
}

/* Runs in a child, because a process remembers the signal that interrupted it. */
static int run_interrupted(const char *root)
{
    const uint64_t length = 1 << 20;
    CLEANUP(close_fd) int fd = memfd_create("test", MFD_CLOEXEC);
    struct copy_files files = {.fds = &fd};
    struct copy_endpoint source = copy_source_files(&files);
    struct helper *helper = NULL;
    struct error error = ERROR_INIT;
    struct digest digest;
    int good = 0;

    (void)root;
    interrupt_catch();
    if (ftruncate(fd, (off_t)length) < 0 ||
        helper_start(helper_waits, NULL, HELPER_REPORTS, &helper, NULL) < 0)
        return 1;
    (void)raise(SIGTERM);
    good += helper_finish(helper, NULL, &error) == -EINTR && error_is(&error, "interrupted");
    helper_free(helper);
    error_done(&error);
    good += digest_objects(&source, &length, 1, NULL, 1, NULL, &digest, &error) == -EINTR &&
            error_is(&error, "interrupted");
    error_done(&error);
    return good != 2;
}

static void test_interrupted(void **state)
{
    (void)state;
    assert_int_equal(fixture_child(run_interrupted, "", ""), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_helper),
        cmocka_unit_test(test_helper_is_given_up),
        cmocka_unit_test(test_helper_has_to_make_progress),
        cmocka_unit_test(test_helper_may_wait_for_another),
        cmocka_unit_test(test_interrupted),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
