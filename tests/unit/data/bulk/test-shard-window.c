/* SPDX-License-Identifier: Apache-2.0 */
/* Files on a tmpfs that are written through huge pages have the same contents as others. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "data/bulk/shard-window.h"
#include "fixture.h"

enum { BEFORE = 3 * 4096, PIECE = 1 << 20, PIECES = 45 };

static void expect_contents(int fd, uint64_t offset, size_t length, uint64_t seed)
{
    CLEANUP(free_ptr) char *expected = malloc(length);
    CLEANUP(free_ptr) char *found = malloc(length);

    fixture_fill(expected, length, seed);
    assert_int_equal(pread(fd, found, length, (off_t)offset), length);
    assert_memory_equal(found, expected, length);
}

static void write_piece(struct shard_window *window, uint64_t offset, uint64_t seed)
{
    CLEANUP(free_ptr) char *data = malloc(PIECE);
    char *memory = shard_window_at(window, offset, PIECE);

    fixture_fill(data, PIECE, seed);
    if (memory)
        memcpy(memory, data, PIECE);
    else /* the kernel has no huge pages now */
        assert_int_equal(pwrite(window->fd, data, PIECE, (off_t)offset), PIECE);
}

static void test_contents(void **state)
{
    CLEANUP(close_fd) int fd = memfd_create("shard", MFD_CLOEXEC);
    CLEANUP(free_ptr) char *before = malloc(BEFORE);
    struct shard_window window;
    struct stat st;

    (void)state;
    fixture_fill(before, BEFORE, 1);
    assert_int_equal(pwrite(fd, before, BEFORE, 0), BEFORE);
    shard_window_init(&window, fd, 1);
    for (uint64_t i = 0; i < PIECES; i++)
        write_piece(&window, BEFORE + i * PIECE, i + 2);
    shard_window_done(&window, BEFORE + (uint64_t)PIECES * PIECE);
    assert_int_equal(fstat(fd, &st), 0);
    assert_int_equal(st.st_size, BEFORE + (uint64_t)PIECES * PIECE);
    assert_true((uint64_t)st.st_blocks * 512 < (uint64_t)st.st_size + HUGE_PAGE);
    expect_contents(fd, 0, BEFORE, 1);
    for (uint64_t i = 0; i < PIECES; i++)
        expect_contents(fd, BEFORE + i * PIECE, PIECE, i + 2);
}

static void test_other_file_systems(void **state)
{
    CLEANUP(close_fd) int fd = open("/proc/self/comm", O_RDWR | O_CLOEXEC);
    struct shard_window window;

    (void)state;
    assert_true(fd >= 0);
    shard_window_init(&window, fd, 1);
    assert_null(shard_window_at(&window, 0, PIECE));
    shard_window_done(&window, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_contents),
        cmocka_unit_test(test_other_file_systems),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
