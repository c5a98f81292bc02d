/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The copy engine with endpoints that complete their requests later, and with buffers of the job.
 * Each endpoint is a simulated device: a thread that completes requests out of order. The tests
 * check counts and states, and do not depend on timing.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <string.h>

#include "copy-bench.h"
#include "data/copy/digest.h"
#include "data/copy/engine.h"

static void test_copies_out_of_order(void **state)
{
    static const struct {
        unsigned threads, buffers;
    } cases[] = {{1, 1}, {1, 2}, {1, 7}, {3, 3}, {3, 8}, {4, 24}};

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        for (int ordered = 0; ordered < 2; ordered++) {
            struct bench bench;

            bench_make(&bench, cases[i].threads, cases[i].buffers);
            bench.sink.in_order = ordered;
            bench.job.sink.ops = ordered ? &ordered_ops : &device_ops;
            bench_copy(&bench);
            assert_int_equal(bench.ring.gets, cases[i].buffers);
            bench_free(&bench);
        }
    }
}

/* The source completes the newest request first. A sink with `in_order` still gets the pieces in
 * order, and another sink gets them as they arrive. */
static void test_order_is_kept_where_wanted(void **state)
{
    struct bench bench;

    (void)state;
    bench_make(&bench, 1, 6);
    bench.source.patient = true;
    bench_copy(&bench);
    assert_true(bench.sink.out_of_order > 0);
    bench_free(&bench);

    bench_make(&bench, 1, 6);
    bench.source.patient = bench.sink.in_order = true;
    bench.job.sink.ops = &ordered_ops;
    bench_copy(&bench);
    assert_int_equal(bench.sink.out_of_order, 0);
    bench_free(&bench);
}

/* The sink completes nothing before the engine waits for it. By then the engine, which has one
 * thread, must have submitted more reads than the one whose bytes are being written. */
static void test_reading_and_writing_overlap(void **state)
{
    struct bench bench;

    (void)state;
    bench_make(&bench, 1, 2);
    bench.sink.patient = true;
    bench_copy(&bench);
    assert_true(bench.sink.others_submitted >= 2);
    assert_int_equal(bench.ring.most_in_use, 2);
    bench_free(&bench);

    bench_make(&bench, 1, 8);
    bench.source.patient = bench.sink.patient = true;
    bench_copy(&bench);
    assert_true(bench.sink.others_submitted >= 8);
    assert_int_equal(bench.ring.most_in_use, 8);
    bench_free(&bench);
}

/* Pieces of the next range are read while those of the previous range are still being written. */
static void test_ranges_overlap(void **state)
{
    struct bench bench;

    (void)state;
    bench_make(&bench, 1, 6);
    bench.job.range = BUFFER;
    bench.sink.patient = true;
    bench_copy(&bench);
    assert_true(bench.sink.others_submitted >= 6);
    bench_free(&bench);
}

static bool is_always_saturated(void *context)
{
    (void)context;
    return true;
}

/* The source completes the newest request first, so the pieces are in order only if it has one at a
 * time. */
static void test_a_saturated_source_gets_no_more(void **state)
{
    struct copy_endpoint_ops source = device_ops;
    struct bench bench;

    (void)state;
    source.is_saturated = is_always_saturated;
    bench_make(&bench, 1, 6);
    bench.job.source.ops = &source;
    bench.source.patient = true;
    bench_copy(&bench);
    assert_int_equal(bench.sink.out_of_order, 0);
    bench_free(&bench);
}

static void test_fewer_buffers_than_wanted(void **state)
{
    struct error error = ERROR_INIT;
    struct bench bench;

    (void)state;
    bench_make(&bench, 4, 2);
    bench.job.buffers.maximum = 8;
    bench_copy(&bench);
    assert_int_equal(bench.ring.gets, 2);
    assert_int_equal(bench.source.opened, 2);
    bench_free(&bench);

    bench_make(&bench, 4, 0);
    bench.job.buffers.maximum = 8;
    assert_int_equal(copy_run(&bench.job, &error), -ENOMEM);
    assert_true(error_is(&error, "out-of-memory"));
    assert_int_equal(bench.source.opened, 0);
    error_done(&error);
    bench_free(&bench);
}

static void test_digest_of_pending_source(void **state)
{
    struct digest digests[OBJECTS], expected[OBJECTS];
    struct bench bench;

    (void)state;
    bench_make(&bench, 1, 1);
    bench.source.ring = NULL;
    for (unsigned threads = 1; threads < 4; threads++)
        assert_int_equal(digest_objects(&bench.job.source, bench_sizes, OBJECTS, NULL, threads,
                                        NULL, digests, NULL),
                         0);
    for (size_t i = 0; i < OBJECTS; i++) {
        struct digest block;

        assert_int_equal(digest_bytes(bench.from[i], bench_sizes[i], &block), 0);
        assert_int_equal(digest_bytes(&block, bench_sizes[i] ? sizeof block : 0, &expected[i]), 0);
        assert_true(digest_equal(&digests[i], &expected[i]));
    }
    bench_free(&bench);
}

static uint64_t known_zeros(void *context, void *cursor, size_t object, uint64_t offset,
                            uint64_t length)
{
    (void)context;
    (void)cursor;
    /* Not aligned at its end: the engine has to read the rest. */
    if (object != 0 || offset < 8 * BUFFER || offset >= 20 * BUFFER + 100)
        return 0;
    return 20 * BUFFER + 100 - offset < length ? 20 * BUFFER + 100 - offset : length;
}

static void copy_zeros(const struct copy_endpoint_ops *sink, unsigned threads)
{
    struct copy_endpoint_ops source = device_ops;
    struct bench bench;

    source.zeros = known_zeros;
    bench_make(&bench, threads, 6);
    bench.source.finds_zero = true;
    bench.source.ring = bench.sink.ring = NULL; /* zeros have no buffers */
    bench.sink.in_order = sink->in_order;
    bench.job.source.ops = &source;
    bench.job.sink.ops = sink;
    memset(bench.from[0] + 8 * BUFFER, 0, 12 * BUFFER + 100); /* known */
    memset(bench.from[3], 0, 2 * BUFFER);                     /* found by the source */
    if (!sink->takes_zeros)
        memset(bench.to[0], 0xbb, bench_sizes[0]);
    bench_copy(&bench);
    assert_int_equal(bench.sink.zeros, sink->takes_zeros ? 14 * BUFFER : 0);
    assert_int_equal(bench.source.submitted, 46 + 1 + 4 + 16 - 12);
    bench_free(&bench);
}

static void test_zeros(void **state)
{
    (void)state;
    for (unsigned threads = 1; threads < 4; threads += 2) {
        copy_zeros(&device_ops, threads);
        copy_zeros(&ordered_ops, threads);
        copy_zeros(&sparse_ops, threads);
        copy_zeros(&sparse_ordered_ops, threads);
    }
}

static void fail_at(enum point point, bool sink, unsigned threads)
{
    static const struct {
        int result;
        const char *code, *text;
    } expected[2][POINTS] = {
        {[OPEN] = {-EIO, "copy-read", "made to fail"},
         [BEGIN] = {-EIO, "copy-read", "made to fail"},
         [SUBMIT] = {-EIO, "copy-read", "Can't read object 0 at byte 1966080:"},
         [COMPLETE] = {-ENOSPC, "disk-full", "Can't read object 0 at byte 2000000: made to fail"},
         [END] = {-EIO, "copy-read", "made to fail"}},
        {[OPEN] = {-EIO, "copy-read", "made to fail"},
         [BEGIN] = {-EIO, "copy-read", "made to fail"},
         [SUBMIT] = {-EIO, "copy-write", "Can't write object 0 at byte 1966080:"},
         [COMPLETE] = {-ENOSPC, "disk-full", "Can't write object 0 at byte 2000000: made to fail"},
         [END] = {-EIO, "copy-read", "made to fail"}}};
    struct error error = ERROR_INIT;
    struct bench bench;
    struct endpoint *endpoint = sink ? &bench.sink : &bench.source;

    bench_make(&bench, threads, 8);
    endpoint->fails = point;
    endpoint->fail_offset = 2000000;
    assert_int_equal(copy_run(&bench.job, &error), expected[sink][point].result);
    assert_true(error_is(&error, expected[sink][point].code));
    assert_ptr_equal(strstr(error.message, expected[sink][point].text), error.message);
    bench_check_balance(&bench);
    assert_true(bench.ring.gets == 8);
    error_done(&error);
    /* The result is the same if the caller passes no error. */
    bench.ring.gets = bench.ring.puts = 0;
    memset(bench.ring.busy, 0, sizeof bench.ring.busy);
    bench.ring.in_use = 0;
    assert_int_equal(copy_run(&bench.job, NULL), expected[sink][point].result);
    bench_check_balance(&bench);
    bench_free(&bench);
}

static void test_fails_at_each_point(void **state)
{
    (void)state;
    for (enum point point = OPEN; point < POINTS; point++) {
        for (unsigned threads = 1; threads < 4; threads += 2) {
            fail_at(point, false, threads);
            fail_at(point, true, threads);
        }
    }
}

/* There are two threads with one buffer each. One waits for a request of object 0 that never
 * completes by itself. The other fails at object 4, and has to wake the first. */
static void test_failure_wakes_other_threads(void **state)
{
    struct error error = ERROR_INIT;
    struct bench bench;

    (void)state;
    bench_make(&bench, 2, 2);
    bench.job.range = 4194304;
    bench.source.hangs = true;
    bench.sink.fails = SUBMIT;
    bench.sink.fail_object = 4;
    assert_int_equal(copy_run(&bench.job, &error), -EIO);
    assert_true(error_is(&error, "copy-write"));
    assert_ptr_equal(strstr(error.message, "Can't write object 4 at byte 0:"), error.message);
    assert_int_equal(bench.source.cancelled, 2);
    assert_int_equal(bench.sink.cancelled, 2);
    bench_check_balance(&bench);
    error_done(&error);
    bench_free(&bench);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_copies_out_of_order),
        cmocka_unit_test(test_order_is_kept_where_wanted),
        cmocka_unit_test(test_reading_and_writing_overlap),
        cmocka_unit_test(test_ranges_overlap),
        cmocka_unit_test(test_a_saturated_source_gets_no_more),
        cmocka_unit_test(test_fewer_buffers_than_wanted),
        cmocka_unit_test(test_digest_of_pending_source),
        cmocka_unit_test(test_zeros),
        cmocka_unit_test(test_fails_at_each_point),
        cmocka_unit_test(test_failure_wakes_other_threads),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
