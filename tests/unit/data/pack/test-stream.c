/* SPDX-License-Identifier: Apache-2.0 */
/* Writers in child processes, and this process in the place of the packer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "data/copy/helper.h"
#include "data/pack/write/stream.h"

#define MIB ((uint64_t)1 << 20)

enum { SHARDS = 2, PIECE = 75 * 4096, PIECES = 100, LEAD = 4 << 20 };

#define SHARD_BYTES ((uint64_t)PIECE * PIECES)

struct writer {
    struct shard_stream *stream;
    unsigned shard;
    int fd;
    struct helper *helper;
};

struct bench {
    struct shard_stream *stream;
    struct writer writers[SHARDS];
    int packer[2]; /* a pipe */
};

static int create_bench(void **state)
{
    struct bench *bench = *state = allocate(sizeof *bench);

    assert_int_equal(pipe2(bench->packer, O_CLOEXEC), 0);
    for (unsigned i = 0; i < SHARDS; i++) {
        char path[] = "/tmp/stasis-stream-XXXXXX";

        bench->writers[i] = (struct writer){.shard = i, .fd = mkostemp(path, O_CLOEXEC)};
        assert_int_equal(unlink(path), 0);
    }
    return 0;
}

static int remove_bench(void **state)
{
    struct bench *bench = *state;

    for (unsigned i = 0; i < SHARDS; i++) {
        helper_free(bench->writers[i].helper);
        close_fd(&bench->writers[i].fd);
    }
    shard_stream_free(bench->stream);
    close_fd(&bench->packer[0]);
    close_fd(&bench->packer[1]);
    free(bench);
    return 0;
}

static void fill_piece(uint64_t *piece, unsigned shard, uint64_t offset)
{
    for (size_t i = 0; i < PIECE / sizeof *piece; i++)
        piece[i] = (offset + i * sizeof *piece) * SHARDS + shard;
}

static int write_pieces(void *context, const struct progress *progress, struct error *error)
{
    const struct writer *writer = context;
    CLEANUP(free_ptr) uint64_t *piece = allocate(PIECE);
    int r = 0;

    (void)progress;
    for (uint64_t offset = 0; r == 0 && offset < SHARD_BYTES; offset += PIECE) {
        fill_piece(piece, writer->shard, offset);
        r = shard_stream_append(writer->stream, writer->shard, writer->fd, piece, PIECE, error);
    }
    return r;
}

static void start_writers_of(struct bench *bench, struct shard_stream *stream)
{
    bench->stream = stream;
    shard_stream_watch(bench->stream, bench->packer[0]);
    for (struct writer *writer = bench->writers; writer < bench->writers + SHARDS; writer++) {
        writer->stream = bench->stream;
        assert_int_equal(
            helper_start(write_pieces, writer, HELPER_IS_SILENT, &writer->helper, NULL), 0);
    }
}

/* The leads get all the memory that they want. */
static void start_writers(struct bench *bench, const struct stream_limits *limits)
{
    struct stream_limits own = *limits;

    own.maximum = UINT64_MAX;
    start_writers_of(bench, shard_stream_new(&own));
}

/* Returns when the shards have so many bytes, and their writers have waited again after that. */
static void await_standstill(const struct bench *bench, uint64_t bytes)
{
    uint64_t waits;

    while (shard_stream_bytes(bench->stream) < bytes)
        clock_sleep_msec(1);
    waits = *shard_stream_waits(bench->stream);
    while (*shard_stream_waits(bench->stream) < waits + 20)
        clock_sleep_msec(1);
    assert_int_equal(shard_stream_bytes(bench->stream), bytes);
}

static void read_and_release_all(struct bench *bench)
{
    CLEANUP(free_ptr) uint64_t *expected = allocate(PIECE), *found = allocate(PIECE);

    for (uint64_t offset = 0; offset < SHARD_BYTES; offset += PIECE) {
        for (unsigned i = 0; i < SHARDS; i++) {
            while (shard_stream_length(bench->stream, i) < offset + PIECE)
                clock_sleep_msec(1);
            assert_int_equal(
                shard_stream_read(bench->stream, i, bench->writers[i].fd, found, PIECE, offset), 0);
            fill_piece(expected, i, offset);
            assert_int_equal(memcmp(found, expected, PIECE), 0);
            shard_stream_take(bench->stream, i, offset + PIECE);
            shard_stream_release(bench->stream, i, offset + PIECE);
        }
    }
    for (unsigned i = 0; i < SHARDS; i++)
        assert_int_equal(helper_finish(bench->writers[i].helper, NULL, NULL), 0);
}

static uint64_t measure_files(const struct bench *bench)
{
    uint64_t bytes = 0;

    for (unsigned i = 0; i < SHARDS; i++) {
        struct stat st;

        assert_int_equal(fstat(bench->writers[i].fd, &st), 0);
        bytes += (uint64_t)st.st_size;
    }
    return bytes;
}

static void test_writers_wait_for_the_packer(void **state)
{
    struct bench *bench = *state;

    start_writers(bench, &(struct stream_limits){.lead = LEAD});
    await_standstill(bench, (uint64_t)SHARDS * LEAD);
    read_and_release_all(bench);
    assert_int_equal(measure_files(bench), 0);
}

static void test_free_memory_lets_them_go_on(void **state)
{
    struct bench *bench = *state;
    struct shard_stream *stream = shard_stream_new(
        &(struct stream_limits){.lead = LEAD, .memory = 24 * MIB, .maximum = UINT64_MAX});

    shard_stream_limit_growth(stream, 0);
    start_writers_of(bench, stream);
    await_standstill(bench, (uint64_t)SHARDS * LEAD);
    shard_stream_limit_growth(stream, 10 * MIB);
    await_standstill(bench, (uint64_t)SHARDS * LEAD + 10 * MIB);
    shard_stream_limit_growth(stream, 100 * MIB);
    await_standstill(bench, 24 * MIB);
    read_and_release_all(bench);
    assert_int_equal(measure_files(bench), 0);
}

static void test_without_memory_the_leads_pass_through_the_files(void **state)
{
    struct bench *bench = *state;
    struct stat st;

    start_writers_of(bench, shard_stream_new(&(struct stream_limits){.lead = LEAD}));
    await_standstill(bench, (uint64_t)SHARDS * LEAD);
    assert_int_equal(measure_files(bench), (uint64_t)SHARDS * LEAD);
    read_and_release_all(bench);
    /* The first byte was released long ago. */
    assert_int_equal(fstat(bench->writers[0].fd, &st), 0);
    assert_int_equal(st.st_size, SHARD_BYTES);
    assert_true(lseek(bench->writers[0].fd, 0, SEEK_DATA) > 0);
}

static void test_the_disk_takes_what_a_silent_store_does_not(void **state)
{
    struct bench *bench = *state;
    struct statfs fs;

    assert_int_equal(fstatfs(bench->writers[0].fd, &fs), 0);
    if (fs.f_type == TMPFS_MAGIC) {
        print_message("/tmp is in memory\n");
        skip();
    }
    start_writers(bench, &(struct stream_limits){.lead = LEAD, .spills = true});
    for (unsigned i = 0; i < SHARDS; i++)
        assert_int_equal(helper_await(bench->writers[i].helper, -1, NULL, NULL), 0);
    assert_int_equal(measure_files(bench), SHARDS * SHARD_BYTES);
    assert_non_null(shard_stream_view(bench->stream, 0, 0, PIECE));
    assert_null(shard_stream_view(bench->stream, 0, LEAD, PIECE));
    read_and_release_all(bench);
}

static void test_only_released_memory_returns_to_the_system(void **state)
{
    struct bench *bench = *state;
    const void *released, *unread;
    unsigned char resident = 0;

    start_writers(bench, &(struct stream_limits){.lead = LEAD, .memory = 4 * SHARD_BYTES});
    for (unsigned i = 0; i < SHARDS; i++)
        assert_int_equal(helper_await(bench->writers[i].helper, -1, NULL, NULL), 0);
    released = shard_stream_view(bench->stream, 0, 0, 1);
    unread = shard_stream_view(bench->stream, 0, LEAD, 1);
    shard_stream_take(bench->stream, 0, LEAD);
    shard_stream_release(bench->stream, 0, LEAD);
    shard_stream_trim(bench->stream);
    assert_int_equal(mincore((void *)released, 1, &resident), 0);
    assert_false(resident & 1);
    assert_int_equal(*(const uint64_t *)unread, (uint64_t)LEAD * SHARDS);
}

static void test_writers_end_with_the_packer(void **state)
{
    struct bench *bench = *state;
    CLEANUP(error_done) struct error error = ERROR_INIT;

    start_writers(bench, &(struct stream_limits){.lead = LEAD});
    await_standstill(bench, (uint64_t)SHARDS * LEAD);
    assert_int_equal(write(bench->packer[1], "", 1), 1);
    assert_int_equal(helper_finish(bench->writers[0].helper, NULL, &error), -ECHILD);
    assert_string_equal(error.code, "helper-died");
}

#define WITH_BENCH(test) cmocka_unit_test_setup_teardown(test, create_bench, remove_bench)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_BENCH(test_writers_wait_for_the_packer),
        WITH_BENCH(test_free_memory_lets_them_go_on),
        WITH_BENCH(test_without_memory_the_leads_pass_through_the_files),
        WITH_BENCH(test_the_disk_takes_what_a_silent_store_does_not),
        WITH_BENCH(test_only_released_memory_returns_to_the_system),
        WITH_BENCH(test_writers_end_with_the_packer),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
