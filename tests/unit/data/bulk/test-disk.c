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

#include "base/basic/text.h"
#include "data/bulk/load.h"
#include "data/snapshot/prefetch.h"
#include "data/snapshot/read-ahead.h"
#include "fixture.h"
#include "page-cache.h"

enum { COUNT = 80, MIB = 1 << 20 };

static char *root;
static struct snapshot *snapshot;
static int shard;

/* Too small for a direct read, larger than a joined read, or neither. */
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
    return snapshot_open(fixture_store(root), "one", SNAPSHOT_RESTORE, &snapshot, NULL);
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

static int compare_extent(void *context, const struct extent *extent, const void *data,
                          struct error *error)
{
    CLEANUP(free_ptr) char *expected = allocate(2 * MIB);
    size_t i = extent->start / (4 * MIB) - 1;
    bool *seen = context;

    (void)error;
    fixture_fill(expected, length_of(i), i % 11);
    assert_true(i % 11 ? data && memcmp(data, expected, length_of(i)) == 0 : !data);
    assert_false(seen[i]);
    seen[i] = true;
    return 0;
}

static int select_first_five(void *context, const struct extent *extent, struct error *error)
{
    (void)context;
    (void)error;
    return extent->start <= 5 * 4 * MIB;
}

static void extents_are_verified(void **state)
{
    CLEANUP(free_bulk) struct bulk *bulk = NULL;
    bool seen[COUNT] = {false};
    struct bulk_load load = {
        .sink.write = compare_extent, .context = seen, .access = BLOB_QUEUED, .threads = 1};
    struct error error = ERROR_INIT;

    (void)state;
    drop_pages();
    assert_int_equal(snapshot_open_bulk(snapshot, &bulk, NULL), 0);
    assert_int_equal(bulk_load(bulk, &load, NULL), 0);
    assert_null(memchr(seen, false, sizeof seen));

    load.filter = select_first_five;
    memset(seen, 0, sizeof seen);
    assert_int_equal(pwrite(shard, "damage", 6, MIB + 5), 6);
    drop_pages();
    assert_int_equal(bulk_load(bulk, &load, &error), -EBADMSG);
    assert_non_null(strstr(error.message, "checksum: memory of process 7 from 0xc00000 "));
    assert_false(seen[2]);

    memset(seen, 0, sizeof seen);
    assert_int_equal(ftruncate(shard, MIB + MIB / 2), 0);
    drop_pages();
    assert_int_equal(bulk_load(bulk, &load, &error), -EBADMSG);
    assert_non_null(strstr(error.message, "is not complete"));
    assert_null(memchr(seen + 2, true, COUNT - 2));
    error_done(&error);
}

static void also_without_io_uring(void **state)
{
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ALLOW);

    assert_int_equal(seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS), SCMP_SYS(io_uring_setup), 0),
                     0);
    assert_int_equal(seccomp_load(filter), 0);
    seccomp_release(filter);
    extents_are_verified(state);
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

static void shards_are_prefetched(void **state)
{
    (void)state;
    drop_pages();
    assert_int_equal(snapshot_prefetch(snapshot, false, NULL, NULL), 0);
    for (uint64_t offset = 0; offset < (uint64_t)lseek(shard, 0, SEEK_END); offset += MIB)
        assert_true(page_is_cached(shard, offset));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(shards_are_prefetched, make_snapshot, remove_snapshot),
        cmocka_unit_test_setup_teardown(memory_is_read_ahead, make_snapshot, remove_snapshot),
        cmocka_unit_test_setup_teardown(extents_are_verified, make_snapshot, remove_snapshot),
        cmocka_unit_test_setup_teardown(also_without_io_uring, make_snapshot, remove_snapshot),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
