/* SPDX-License-Identifier: Apache-2.0 */
/* The thread pool, and parallel_run() (data/copy/thread-pool.h). */
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/eventfd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "data/copy/thread-pool.h"

enum { THREADS = 5, JOBS = 2000, TIMEOUT_MSEC = 60000 };

struct counted_job {
    struct pool_job job;
    unsigned runs;
};

static void count_run(void *context, struct pool_job *job)
{
    (void)context;
    ((struct counted_job *)job)->runs++;
}

static void test_the_event_announces_every_job(void **state)
{
    static struct counted_job jobs[JOBS];
    CLEANUP(close_fd) int event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    struct thread_pool *pool;

    (void)state;
    assert_int_equal(thread_pool_start(THREADS, true, event, count_run, NULL, &pool, NULL), 0);
    for (size_t i = 0; i < JOBS; i++)
        thread_pool_add(pool, &jobs[i].job);
    assert_int_equal(thread_pool_load(pool), JOBS);
    thread_pool_raise_priority(pool);
    while (thread_pool_load(pool) > 0) {
        assert_int_equal(fd_wait(event, POLLIN, TIMEOUT_MSEC), 0);
        assert_int_equal(eventfd_read(event, &(eventfd_t){0}), 0);
        for (struct pool_job *job; (job = thread_pool_take(pool));)
            ((struct counted_job *)job)->runs += 10;
    }
    thread_pool_free(pool);
    for (size_t i = 0; i < JOBS; i++)
        assert_int_equal(jobs[i].runs, 11);
}

struct meeting {
    pthread_barrier_t barrier;
    pthread_t threads[THREADS];
};

static int meet_the_others(void *context, unsigned index, const atomic_bool *stop,
                           struct error *error)
{
    struct meeting *meeting = context;

    (void)stop;
    (void)error;
    meeting->threads[index] = pthread_self();
    (void)pthread_barrier_wait(&meeting->barrier);
    return 0;
}

static void test_all_calls_run_at_the_same_time(void **state)
{
    struct meeting meeting = {0};

    (void)state;
    assert_int_equal(pthread_barrier_init(&meeting.barrier, NULL, THREADS), 0);
    assert_int_equal(parallel_run(THREADS, meet_the_others, &meeting, NULL), 0);
    for (size_t i = 0; i < THREADS; i++) {
        assert_true(meeting.threads[i] != 0);
        assert_int_equal(pthread_equal(meeting.threads[i], pthread_self()) != 0, i == 0);
    }
}

static int fail_after_the_second(void *context, unsigned index, const atomic_bool *stop,
                                 struct error *error)
{
    (void)context;
    if (index == 1)
        return error_set(error, "disk-full", ENOSPC, "first");
    while (!atomic_load(stop))
        (void)sched_yield();
    return error_set(error, "interrupted", ECANCELED, "later");
}

static void test_the_first_error_stops_the_others(void **state)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;

    (void)state;
    assert_int_equal(parallel_run(THREADS, fail_after_the_second, NULL, &error), -ENOSPC);
    assert_string_equal(error.message, "first");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_event_announces_every_job),
        cmocka_unit_test(test_all_calls_run_at_the_same_time),
        cmocka_unit_test(test_the_first_error_stops_the_others),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
