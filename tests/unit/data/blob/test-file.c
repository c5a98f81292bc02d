/* SPDX-License-Identifier: Apache-2.0 */
/* When local files are read past the page cache. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <linux/magic.h>
#include <stdalign.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "data/blob/file.h"
#include "fixture.h"
#include "page-cache.h"

enum { SIZE = 1 << 20 };

static alignas(4096) char data[SIZE], result[2 * SIZE];
static bool through_cache;

static void note_arrival(struct blob_io *io)
{
    (void)io;
    through_cache = true;
}

/* Only a read through the cache arrives in steps. */
static bool reads_directly(struct blob_queue *queue, struct blob *blob, size_t length)
{
    struct blob_io io = {.blob = blob, .length = length, .buffer = result, .arrived = note_arrival};

    through_cache = false;
    memset(result, 0, sizeof result);
    assert_int_equal(blob->blobs->ops->read(queue, &io), 0);
    assert_int_equal(io.done, SIZE);
    assert_memory_equal(result, data, SIZE);
    return !through_cache;
}

/* The kernel passes over pages that are in use at the moment. */
static void drop_from_cache(int fd)
{
    assert_int_equal(fsync(fd), 0);
    for (int i = 0; i < 100 && (page_is_cached(fd, SIZE / 2) || page_is_cached(fd, 0)); i++) {
        assert_int_equal(posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED), 0);
        clock_sleep_msec(20);
    }
}

/* The speed is judged anew for a queue that is the only one. */
static bool first_read_is_direct(struct blob *blob, enum blob_access access, size_t length)
{
    struct blob_queue *queue;
    bool direct;

    assert_int_equal(blob->blobs->ops->queue_new(blob->blobs, access, 1, &queue), 0);
    direct = reads_directly(queue, blob, length);
    blob->blobs->ops->queue_free(queue);
    return direct;
}

static void only_uncached_data_is_read_directly(void **state)
{
    char path[] = "/var/tmp/stasis-blob.XXXXXX";
    CLEANUP(close_fd) int directory = open("/var/tmp", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(close_fd) int fd = mkostemp(path, O_CLOEXEC);
    CLEANUP(free_blobs) struct blobs *blobs = blobs_of_directory(directory);
    CLEANUP(close_blob) struct blob *blob = NULL;
    struct blob_queue *queue;
    struct statfs fs;

    (void)state;
    fixture_fill(data, SIZE, 1);
    assert_int_equal(write(fd, data, SIZE), SIZE);
    assert_int_equal(blob_open(blobs, strrchr(path, '/') + 1, &blob), 0);
    assert_int_equal(unlink(path), 0);
    if (fstatfs(fd, &fs) < 0 || (fs.f_type != EXT4_SUPER_MAGIC && fs.f_type != XFS_SUPER_MAGIC)) {
        print_message("/var/tmp is neither on ext4 nor on XFS\n");
        skip();
    }
    assert_false(first_read_is_direct(blob, BLOB_DIRECT, SIZE));
    drop_from_cache(fd);
    assert_true(first_read_is_direct(blob, BLOB_DIRECT, SIZE));
    assert_false(page_is_cached(fd, SIZE / 2));
    assert_false(first_read_is_direct(blob, BLOB_CACHED, SIZE));
    drop_from_cache(fd);
    assert_false(first_read_is_direct(blob, BLOB_DIRECT, sizeof result)); /* the file is shorter */

    /* After a pause, the disk counts as slow. */
    drop_from_cache(fd);
    assert_int_equal(blobs->ops->queue_new(blobs, BLOB_DIRECT, 1, &queue), 0);
    assert_true(reads_directly(queue, blob, SIZE));
    clock_sleep_msec(300);
    assert_false(reads_directly(queue, blob, SIZE));
    blobs->ops->queue_free(queue);
    drop_from_cache(fd);
    assert_true(first_read_is_direct(blob, BLOB_DIRECT, SIZE));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_uncached_data_is_read_directly)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
