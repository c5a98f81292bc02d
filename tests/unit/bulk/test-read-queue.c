/* SPDX-License-Identifier: Apache-2.0 */
/* Reads from a disk, with and without io_uring. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <seccomp.h>
#include <string.h>

#include "basic/text.h"
#include "bulk/direct-reader.h"
#include "bulk/read-queue.h"
#include "bulk/writer.h"
#include "fixture.h"
#include "snapshot/read-ahead.h"

enum { COUNT = 80, MIB = 1 << 20 };

static char *root;
static struct snapshot *snapshot;
static int shard;

/* Too small for a direct read, too large for the queue, or neither. */
static size_t length_of(size_t number)
{
    return number % 7 == 3 ? 4096 : number % 7 == 5 ? 2 * MIB : MIB;
}

static int make_snapshot(void **state)
{
    CLEANUP(free_snapshot_writer) struct snapshot_writer *writer = NULL;
    CLEANUP(free_ptr) char *path = NULL;
    json_auto_t *manifest = json_object();
    struct bulk_writer *bulk;

    (void)state;
    (void)setenv("TMPDIR", "/var/tmp", 1);
    root = fixture_root();
    assert_int_equal(store_begin(fixture_store(root), "one", NULL, &writer, NULL), 0);
    bulk = fixture_begin_bulk(writer, 1);
    for (size_t i = 0; i < COUNT; i++) {
        struct extent zero = {
            .kind = EXTENT_PROCESS, .owner = 7, .start = (i + 1) * 4 * MIB, .length = MIB};

        if (i % 11 == 0)
            assert_int_equal(bulk_writer_add(bulk, &zero, NULL), 0);
        else
            fixture_extent(bulk, 0, EXTENT_PROCESS, 7, zero.start, length_of(i), i % 11);
    }
    assert_int_equal(snapshot_writer_publish(writer, manifest, NULL), 0);
    path = text_format("%s/one/versions/1/bulk/0", root);
    shard = open(path, O_RDWR | O_CLOEXEC);
    return store_materialize(fixture_store(root), "one", &snapshot, NULL);
}

static int remove_snapshot(void **state)
{
    (void)state;
    close_fd(&shard);
    snapshot_free(snapshot);
    fixture_root_remove(root);
    return 0;
}

static void drop_pages(void)
{
    assert_int_equal(fsync(shard), 0);
    assert_int_equal(posix_fadvise(shard, 0, 0, POSIX_FADV_DONTNEED), 0);
}

/* Returns the number of extents that were read before an error. */
static size_t read_all_extents(void)
{
    CLEANUP(free_bulk) struct bulk *bulk = NULL;
    CLEANUP(free_read_queue) struct read_queue *queue = NULL;
    CLEANUP(free_ptr) char *expected = allocate(2 * MIB);
    struct extent extents[COUNT];
    struct extent_cursor cursor;

    drop_pages();
    assert_int_equal(snapshot_open_bulk(snapshot, &bulk, NULL), 0);
    assert_int_equal(read_queue_new(bulk, &queue, NULL), 0);
    extent_cursor_slice(bulk_index(bulk), 0, COUNT, &cursor);
    for (size_t i = 0; i < COUNT; i++)
        assert_int_equal(extent_cursor_next(&cursor, &extents[i], NULL), 1);
    for (size_t i = 0; i < COUNT; i++) {
        const void *data;

        if (i % 20 == 0)
            read_queue_set(queue, extents + i, 20);
        if (read_queue_next(queue, &data, NULL) < 0)
            return i;
        fixture_fill(expected, length_of(i), i % 11);
        assert_true(i % 11 ? memcmp(data, expected, length_of(i)) == 0 : !data);
    }
    return COUNT;
}

static void extents_are_verified_in_order(void **state)
{
    (void)state;
    assert_int_equal(read_all_extents(), COUNT);
    assert_int_equal(ftruncate(shard, 2 * MIB + MIB / 2), 0);
    assert_int_equal(read_all_extents(), 4);
    assert_int_equal(pwrite(shard, "damage", 6, MIB + 5), 6);
    assert_int_equal(read_all_extents(), 2);
}

static void also_without_io_uring(void **state)
{
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ALLOW);

    assert_int_equal(seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS), SCMP_SYS(io_uring_setup), 0),
                     0);
    assert_int_equal(seccomp_load(filter), 0);
    seccomp_release(filter);
    extents_are_verified_in_order(state);
}

static void memory_is_read_ahead(void **state)
{
    struct helper *helper;

    (void)state;
    drop_pages();
    if (page_is_cached(shard, 60 * MIB)) {
        print_message("/var/tmp is not on a disk\n");
        skip();
    }
    helper = snapshot_read_ahead(snapshot);
    assert_non_null(helper);
    assert_int_equal(helper_finish(helper, NULL, NULL), 0);
    helper_free(helper);
    assert_true(page_is_cached(shard, 60 * MIB));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(memory_is_read_ahead, make_snapshot, remove_snapshot),
        cmocka_unit_test_setup_teardown(extents_are_verified_in_order, make_snapshot,
                                        remove_snapshot),
        cmocka_unit_test_setup_teardown(also_without_io_uring, make_snapshot, remove_snapshot),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
