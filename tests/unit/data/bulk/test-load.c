/* SPDX-License-Identifier: Apache-2.0 */
/* Loads from a remote store that answers only when a thread waits, and in any order. The store also
 * fails, and returns too few or wrong bytes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <pthread.h>
#include <string.h>

#include "base/basic/text.h"
#include "data/bulk/load.h"
#include "data/bulk/verify.h"
#include "data/copy/compression.h"
#include "fixture.h"

enum { KIB = 1 << 10, MIB = 1 << 20, DEPTH_MAXIMUM = 1024 };

enum answer { CORRECT, FAILS_AT_ONCE, FAILS_LATER, TOO_SHORT, WRONG };

/* One shard, in which all extents have the same blocks. */
static struct scene {
    struct blobs blobs;
    struct blob blob;
    struct bulk bulk;
    struct extent *extents;
    char *plain, *blocks;
    size_t padded;
    enum answer answer; /* for the read that has the extent `victim` */
    size_t victim;
    bool discards; /* the store does not touch the buffers */
    atomic_size_t reads, bytes, cancels, queues;
    atomic_size_t first_reads, first_bytes; /* in flight when each thread first waits */
    atomic_uchar *written;                  /* for each extent */
} scene;

struct late_queue {
    struct blob_queue base;
    struct blob_io *pending[DEPTH_MAXIMUM];
    size_t count, depth;
    uint64_t random;
    bool has_waited;
};

static int new_late_queue(struct blobs *blobs, enum blob_access access, unsigned depth,
                          struct blob_queue **ret_queue)
{
    struct late_queue *queue = allocate(sizeof *queue);

    (void)access;
    assert_true(depth <= DEPTH_MAXIMUM);
    *queue = (struct late_queue){.base.blobs = blobs, .depth = depth, .random = 1};
    scene.queues++;
    *ret_queue = &queue->base;
    return 0;
}

static void free_late_queue(struct blob_queue *queue)
{
    assert_int_equal(((struct late_queue *)queue)->count, 0);
    scene.queues--;
    free(queue);
}

static enum answer answer_to(const struct blob_io *io)
{
    return scene.victim * scene.padded - io->offset < io->length ? scene.answer : CORRECT;
}

static int start_late_read(struct blob_queue *base, struct blob_io *io)
{
    struct late_queue *queue = (struct late_queue *)base;

    if (answer_to(io) == FAILS_AT_ONCE)
        return -ECONNREFUSED;
    assert_true(queue->count < queue->depth);
    queue->pending[queue->count++] = io;
    scene.reads++;
    scene.bytes += io->length;
    if (!queue->has_waited) {
        scene.first_reads++;
        scene.first_bytes += io->length;
    }
    return BLOB_PENDING;
}

static int complete_late_read(struct blob_queue *base, bool wait, struct blob_io **ret_io)
{
    struct late_queue *queue = (struct late_queue *)base;
    size_t chosen = fixture_random(&queue->random) % queue->count;
    struct blob_io *io = queue->pending[chosen];
    size_t victim = scene.victim * scene.padded - io->offset;

    if (!wait)
        return -EAGAIN;
    queue->has_waited = true;
    queue->pending[chosen] = queue->pending[--queue->count];
    for (size_t at = 0; !scene.discards && at < io->length; at += scene.padded)
        memcpy((char *)io->buffer + at, scene.blocks, scene.padded);
    if (answer_to(io) == WRONG)
        ((char *)io->buffer)[victim + scene.padded - 1] ^= 1;
    io->done = answer_to(io) == TOO_SHORT ? victim + 100 : io->length;
    io->result = answer_to(io) == FAILS_LATER ? -ECONNRESET : 0;
    *ret_io = io;
    return 0;
}

static void cancel_late_reads(struct blob_queue *queue)
{
    (void)queue;
    scene.cancels++;
}

static int clear_scene(void **state)
{
    (void)state;
    free(scene.extents);
    free(scene.plain);
    free(scene.blocks);
    free(scene.written);
    assert_int_equal(scene.queues, 0);
    memset(&scene, 0, sizeof scene);
    return 0;
}

/* Sets the bytes of the scene, and returns an extent for them. */
static struct extent make_blocks(size_t length, enum extent_form form)
{
    struct extent extent = {.kind = EXTENT_DEVICE,
                            .owner = 7,
                            .length = length,
                            .stored = length,
                            .form = (uint8_t)form};
    struct compressor compressor = {0};

    scene.plain = allocate(length);
    scene.blocks = allocate(length);
    fixture_fill(scene.plain, length / 2, 1);
    if (form == EXTENT_LZ4)
        assert_int_equal(
            compressor_pack(&compressor, COMPRESSION_LZ4, scene.plain, length, &extent.stored), 0);
    memcpy(scene.blocks, form == EXTENT_LZ4 ? compressor.output : scene.plain, extent.stored);
    compressor_done(&compressor);
    scene.padded = extent_padded(&extent);
    assert_int_equal(digest_bytes(scene.blocks, scene.padded, &extent.digest), 0);
    return extent;
}

/* `count` stored extents have the even numbers. Those between them are zero. */
static void make_scene(size_t count, size_t length, enum extent_form form)
{
    static const struct blob_ops ops = {.queue_new = new_late_queue,
                                        .queue_free = free_late_queue,
                                        .read = start_late_read,
                                        .complete = complete_late_read,
                                        .cancel = cancel_late_reads};
    struct extent extent;

    (void)clear_scene(NULL);
    extent = make_blocks(length, form);
    scene.extents = allocate(2 * count * sizeof *scene.extents);
    scene.written = allocate(2 * count);
    for (size_t i = 0; i < count; i++) {
        extent.start = 2 * i * length;
        extent.offset = i * scene.padded;
        scene.extents[2 * i] = extent;
        scene.extents[2 * i + 1] = (struct extent){
            .kind = EXTENT_DEVICE, .owner = 7, .start = extent.start + length, .length = length};
    }
    scene.blobs = (struct blobs){.ops = &ops, .remote = true};
    scene.blob = (struct blob){.blobs = &scene.blobs, .fd = -1};
    scene.bulk = (struct bulk){.index = {scene.extents, 2 * count, {scene.bulk.sizes, 1}},
                               .blobs = &scene.blobs,
                               .sizes = {count * scene.padded},
                               .shards = {&scene.blob}};
}

static int compare_written(void *thread, const struct extent *extent, const void *data,
                           struct error *error)
{
    size_t number = extent->start / extent->length;

    (void)thread;
    (void)error;
    assert_true(number % 2 ? !data : data && memcmp(data, scene.plain, extent->length) == 0);
    scene.written[number]++;
    return 0;
}

static void expect_all_written(void)
{
    for (size_t i = 0; i < scene.bulk.index.count; i++)
        assert_int_equal(scene.written[i], 1);
}

/* A sink like that of a GPU. */
static int open_own_buffer(void *context, unsigned index, const atomic_bool *stop,
                           void **ret_thread, struct error *error)
{
    (void)context;
    (void)index;
    (void)stop;
    (void)error;
    *ret_thread = allocate(scene.extents->length);
    return 0;
}

static int close_own_buffer(void *thread, struct error *error)
{
    (void)error;
    free(thread);
    return 0;
}

static int offer_own_buffer(void *thread, void **ret_buffer, struct error *error)
{
    (void)error;
    *ret_buffer = thread;
    return 0;
}

static int write_own_buffer(void *thread, const struct extent *extent, const void *data,
                            struct error *error)
{
    assert_true(!data || data == thread);
    return compare_written(thread, extent, data, error);
}

static const struct extent_sink plain_sink = {.write = compare_written};
static const struct extent_sink buffer_sink = {.open = open_own_buffer,
                                               .close = close_own_buffer,
                                               .buffer = offer_own_buffer,
                                               .write = write_own_buffer};

static int load_scene(const struct extent_sink *sink, unsigned threads, struct error *error)
{
    return bulk_load(&scene.bulk,
                     &(struct bulk_load){.sink = *sink, .threads = threads, .lanes = 2}, error);
}

/* However the threads are scheduled: the first one starts its share without waiting. */
static void many_reads_are_in_flight(void **state)
{
    (void)state;
    make_scene(256, MIB, EXTENT_PLAIN);
    assert_int_equal(load_scene(&plain_sink, 2, NULL), 0);
    assert_true(scene.first_reads >= blob_remote_window(scene.bulk.blobs, 2).reads / 2);
    expect_all_written();
    make_scene(128, 2 * MIB, EXTENT_PLAIN);
    assert_int_equal(load_scene(&buffer_sink, 2, NULL), 0);
    assert_true(scene.first_reads >= blob_remote_window(scene.bulk.blobs, 2).reads / 2);
    expect_all_written();
}

static void neighbours_are_joined(void **state)
{
    (void)state;
    make_scene(1024, 8 * KIB, EXTENT_PLAIN);
    assert_int_equal(load_scene(&plain_sink, 3, NULL), 0);
    assert_in_range(scene.reads, 32, 40);
    assert_int_equal(scene.bytes, 8 * MIB);
    expect_all_written();

    /* In the opposite order they are no neighbours. */
    make_scene(64, 8 * KIB, EXTENT_PLAIN);
    for (size_t i = 0; i < 64; i++)
        scene.extents[2 * i].offset = (63 - i) * scene.padded;
    assert_int_equal(load_scene(&plain_sink, 1, NULL), 0);
    assert_int_equal(scene.reads, 64);
}

static void bytes_in_flight_are_bounded(void **state)
{
    static const size_t lengths[] = {2 * MIB, 16 * MIB};

    (void)state;
    for (size_t i = 0; i < 2; i++) {
        make_scene(8192, lengths[i], EXTENT_PLAIN);
        scene.discards = true;
        assert_int_equal(load_scene(&(struct extent_sink){0}, 1, NULL), 0);
        assert_in_range(scene.first_bytes, 16 * MIB, 128 * MIB); /* less if memory is scarce */
        assert_int_equal(scene.bytes, 8192 * lengths[i]);
    }
}

static void data_is_decoded_into_the_buffer_of_the_sink(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 8; i++) {
        make_scene(100, 64 * KIB, i & 1 ? EXTENT_LZ4 : EXTENT_PLAIN);
        scene.blobs.remote = i & 2;
        assert_int_equal(load_scene(i & 4 ? &buffer_sink : &plain_sink, 3, NULL), 0);
        expect_all_written();
    }
}

static void bad_answers_end_the_load(void **state)
{
    static const struct {
        int result;
        const char *code, *text;
    } expected[] = {
        [FAILS_AT_ONCE] = {-ECONNREFUSED, "snapshot-read", "Bulk data of the snapshot can't be"},
        [FAILS_LATER] = {-ECONNRESET, "snapshot-read", "Bulk data of the snapshot can't be"},
        [TOO_SHORT] = {-EBADMSG, "snapshot-damaged",
                       "Bulk data of the snapshot is not complete: device memory of process 7 from "
                       "0x268000 "},
        [WRONG] = {-EBADMSG, "snapshot-damaged",
                   "Bulk data of the snapshot does not match its checksum: device memory of "
                   "process 7 from 0x268000 "}};
    struct error error = ERROR_INIT;

    (void)state;
    for (enum answer answer = FAILS_AT_ONCE; answer <= WRONG; answer++) {
        for (unsigned threads = 1; threads <= 4; threads++) {
            make_scene(1024, 16 * KIB, EXTENT_PLAIN);
            scene.answer = answer;
            scene.victim = 77;
            assert_int_equal(load_scene(threads % 2 ? &plain_sink : &buffer_sink, threads, &error),
                             expected[answer].result);
            assert_string_equal(error.code, expected[answer].code);
            assert_ptr_equal(strstr(error.message, expected[answer].text), error.message);
            assert_int_equal(scene.written[2 * scene.victim], 0);
            assert_true(scene.cancels > 0);
            error_done(&error);
        }
    }
}

static void verification_continues_after_damage(void **state)
{
    struct bulk_damage damage;

    (void)state;
    make_scene(1024, 16 * KIB, EXTENT_PLAIN);
    scene.answer = WRONG;
    scene.victim = 77;
    assert_int_equal(bulk_verify(&scene.bulk, 2, NULL, &damage, NULL), 0);
    assert_int_equal(scene.bytes, 16 * MIB);
    assert_int_equal(damage.extents, 1);
    assert_int_equal(damage.first.offset, 77 * 16 * KIB);
    assert_int_equal(damage.failure, 0);
    scene.answer = FAILS_LATER;
    assert_int_equal(bulk_verify(&scene.bulk, 2, NULL, &damage, NULL), 0);
    assert_int_equal(damage.failure, ECONNRESET);
}

static int fail_to_close(void *thread, struct error *error)
{
    (void)thread;
    return error_set(error, "system", ENXIO, "The last copy has failed");
}

/* A GPU reports an error of a copy only when the sink waits for it. */
static void error_at_the_end_is_returned(void **state)
{
    struct error error = ERROR_INIT;

    (void)state;
    make_scene(64, 64 * KIB, EXTENT_PLAIN);
    assert_int_equal(
        load_scene(&(struct extent_sink){.write = compare_written, .close = fail_to_close}, 2,
                   &error),
        -ENXIO);
    assert_string_equal(error.message, "The last copy has failed");
    error_done(&error);
}

static pthread_barrier_t both_have_begun;
static _Thread_local bool has_begun;

static int meet_in_first_slice(void *thread, const struct extent *extents, size_t count,
                               struct error *error)
{
    atomic_uint_least64_t *starts = thread;

    (void)count;
    (void)error;
    if (!has_begun) {
        has_begun = true;
        *starts += extents->start;
        (void)pthread_barrier_wait(&both_have_begun);
    }
    return 0;
}

static void each_thread_begins_in_its_lane(void **state)
{
    atomic_uint_least64_t starts = 0;
    const struct bulk_load load = {
        .sink = {.prepare = meet_in_first_slice, .write = compare_written},
        .context = &starts,
        .threads = 2,
        .lanes = 2};

    (void)state;
    make_scene(64, 64 * KIB, EXTENT_PLAIN);
    assert_int_equal(pthread_barrier_init(&both_have_begun, NULL, 2), 0);
    assert_int_equal(bulk_load(&scene.bulk, &load, NULL), 0);
    assert_int_equal(starts, scene.extents[64].start);
    expect_all_written();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(many_reads_are_in_flight),
        cmocka_unit_test(neighbours_are_joined),
        cmocka_unit_test(bytes_in_flight_are_bounded),
        cmocka_unit_test(data_is_decoded_into_the_buffer_of_the_sink),
        cmocka_unit_test(bad_answers_end_the_load),
        cmocka_unit_test(verification_continues_after_damage),
        cmocka_unit_test(error_at_the_end_is_returned),
        cmocka_unit_test(each_thread_begins_in_its_lane),
    };

    return cmocka_run_group_tests(tests, NULL, clear_scene);
}
