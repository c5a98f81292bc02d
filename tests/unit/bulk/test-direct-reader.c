/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <linux/magic.h>
#include <stdalign.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "basic/clock.h"
#include "bulk/direct-reader.h"
#include "fixture.h"

enum { SIZE = 1 << 20 };

static alignas(4096) char data[SIZE], result[2 * SIZE];

/* Each attempt has a new reader, which has not judged the speed yet. */
static bool reads_directly(int fd, size_t length)
{
    struct direct_reader *reader = direct_reader_new(&fd, 1);
    bool direct =
        pread(direct_reader_choose(reader, 0, 0, length), result, length, 0) == (ssize_t)length;

    direct_reader_free(reader);
    return direct;
}

static void only_uncached_data_is_read_directly(void **state)
{
    int fd = open("/var/tmp", O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    struct direct_reader *reader;
    struct statfs fs;

    (void)state;
    if (fstatfs(fd, &fs) < 0 || (fs.f_type != EXT4_SUPER_MAGIC && fs.f_type != XFS_SUPER_MAGIC)) {
        print_message("/var/tmp is neither on ext4 nor on XFS\n");
        skip();
    }
    fixture_fill(data, SIZE, 1);
    assert_int_equal(write(fd, data, SIZE), SIZE);
    assert_false(reads_directly(fd, SIZE));
    assert_int_equal(fsync(fd), 0);
    /* The kernel passes over pages that are in use at the moment. */
    for (int i = 0; i < 100 && !reads_directly(fd, SIZE); i++) {
        assert_int_equal(posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED), 0);
        clock_sleep_msec(20);
    }
    assert_memory_equal(result, data, SIZE);
    assert_false(reads_directly(fd, sizeof result)); /* the file is shorter */

    /* After a pause, the disk counts as slow. */
    reader = direct_reader_new(&fd, 1);
    assert_true(direct_reader_choose(reader, 0, 0, SIZE) >= 0);
    clock_sleep_msec(300);
    assert_int_equal(direct_reader_choose(reader, 0, 0, SIZE), -1);
    direct_reader_free(reader);
    (void)close(fd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_uncached_data_is_read_directly)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
