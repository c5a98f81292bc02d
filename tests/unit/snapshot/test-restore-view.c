/* SPDX-License-Identifier: Apache-2.0 */
/* Which files of a snapshot a restore copies into memory, and which it mounts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fixture.h"
#include "snapshot/snapshot.h"

enum { LARGE = 3 << 20 };

static void publish(const char *root, json_t *manifest)
{
    CLEANUP(free_snapshot_writer) struct snapshot_writer *writer = NULL;
    int directory;

    assert_int_equal(store_begin(fixture_store(root), "one", NULL, &writer, NULL), 0);
    directory = snapshot_writer_directory(writer);
    fixture_directory(directory, "criu");
    fixture_file(directory, "criu/core-1.img", LARGE, 1);
    fixture_file(directory, "criu/pages-1.img", LARGE, 2);
    fixture_file(directory, "criu/ghost-file-1.img", LARGE, 3);
    assert_int_equal(snapshot_writer_publish(writer, manifest, NULL), 0);
    json_decref(manifest);
}

/* Whether the file is on the file system of the view itself, and not a mount in it. */
static bool is_copied(const struct snapshot *snapshot, const char *path)
{
    struct stat top, st;

    assert_int_equal(fstat(snapshot_directory(snapshot), &top), 0);
    assert_int_equal(fstatat(snapshot_directory(snapshot), path, &st, 0), 0);
    assert_int_equal(st.st_size, LARGE);
    return st.st_dev == top.st_dev;
}

/* Deleted files may be larger than the memory. Only containers check what they are. */
static void expect_copied(json_t *manifest, bool deleted_files)
{
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    char *root = fixture_root();

    publish(root, manifest);
    assert_int_equal(store_materialize(fixture_store(root), "one", -1, &snapshot, NULL), 0);
    assert_int_equal(snapshot_create_view(snapshot, NULL), 0);
    assert_true(is_copied(snapshot, "criu/core-1.img"));
    assert_false(is_copied(snapshot, "criu/pages-1.img"));
    assert_int_equal(is_copied(snapshot, "criu/ghost-file-1.img"), deleted_files);
    fixture_root_remove(root);
}

static void test_large_files(void **state)
{
    (void)state;
    if (geteuid() != 0)
        skip();
    expect_copied(json_object(), false);
    expect_copied(json_pack("{s{}}", "container"), true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_large_files)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
