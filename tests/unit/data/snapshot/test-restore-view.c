/* SPDX-License-Identifier: Apache-2.0 */
/* Which files of a snapshot a restore copies into memory, and which it mounts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "data/snapshot/snapshot.h"
#include "data/store/scratch.h"
#include "fixture.h"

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
    assert_int_equal(snapshot_open(fixture_store(root), "one", SNAPSHOT_RESTORE, &snapshot, NULL),
                     0);
    assert_int_equal(snapshot_create_view(snapshot, NULL), 0);
    assert_true(is_copied(snapshot, "criu/core-1.img"));
    assert_false(is_copied(snapshot, "criu/pages-1.img"));
    assert_int_equal(is_copied(snapshot, "criu/ghost-file-1.img"), deleted_files);
    fixture_root_remove(root);
}

static void test_large_files(void **state)
{
    (void)state;
    if (geteuid() != 0) {
        print_message("needs root\n");
        skip();
    }
    expect_copied(json_object(), false);
    expect_copied(json_pack("{s{}}", "container"), true);
}

enum writer { NO_WRITER, WRITER_BEFORE, WRITER_AFTER };

static void expect_checked_bytes(enum writer writer)
{
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    CLEANUP(error_done) struct error error = ERROR_INIT;
    char *root = fixture_root();
    CLEANUP(free_ptr) char *path = text_format("%s/one/versions/1/criu/pages-1.img", root);
    CLEANUP(close_fd) int fd = -1;
    bool has_leases;

    publish(root, json_object());
    assert_int_equal(snapshot_open(fixture_store(root), "one", SNAPSHOT_RESTORE, &snapshot, NULL),
                     0);
    has_leases = scratch_locks_reach_all(snapshot_stored(snapshot));
    if (writer == WRITER_BEFORE)
        fd = open(path, O_WRONLY | O_CLOEXEC);
    assert_int_equal(snapshot_create_view(snapshot, NULL), 0);
    assert_int_equal(is_copied(snapshot, "criu/pages-1.img"), fd >= 0 && has_leases);
    if (writer == WRITER_AFTER) {
        /* Without O_NONBLOCK it would wait for the end of the restore, for up to 45 s. */
        fd = open(path, O_WRONLY | O_NONBLOCK | O_CLOEXEC);
        assert_true(has_leases ? fd < 0 && errno == EWOULDBLOCK
                               : futimens(fd, (struct timespec[]){{1, 0}, {1, 0}}) == 0);
    }
    assert_int_equal(snapshot_check_view(snapshot, &error) < 0, writer == WRITER_AFTER);
    assert_int_equal(error_is(&error, "snapshot-read"), writer == WRITER_AFTER);
    fixture_root_remove(root);
}

static void test_writers_of_large_files(void **state)
{
    (void)state;
    if (geteuid() != 0) {
        print_message("needs root\n");
        skip();
    }
    expect_checked_bytes(NO_WRITER);
    expect_checked_bytes(WRITER_BEFORE);
    expect_checked_bytes(WRITER_AFTER);
}

static int await_sleeping_parent(void *context)
{
    (void)context;
    for (;;) {
        CLEANUP(process_done) struct process parent = PROCESS_INIT;
        const int r = process_read(getppid(), &parent, NULL);

        if (r < 0 || parent.state == 'S')
            return r;
    }
}

/* A reader that updates the time of the last access is such a writer, but too briefly for a test.
 */
static void test_protection_waits_for_writer(void **state)
{
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    char *root;
    pid_t writer;
    int file;

    (void)state;
    if (geteuid() != 0) {
        print_message("needs root\n");
        skip();
    }
    root = fixture_root();
    publish(root, json_object());
    assert_int_equal(snapshot_open(fixture_store(root), "one", SNAPSHOT_RESTORE, &snapshot, NULL),
                     0);
    assert_int_equal(snapshot_create_view(snapshot, NULL), 0);
    file = openat(snapshot_directory(snapshot), "criu/core-1.img", O_WRONLY | O_CLOEXEC);
    assert_true(file >= 0);
    writer = child_start(CHILD_DIES_WITH_PARENT, await_sleeping_parent, NULL);
    close_fd(&file);
    assert_int_equal(snapshot_protect_view(snapshot, -1), 0);
    assert_int_equal(child_wait(writer, CHILD_WAIT_FOREVER, NULL), 0);
    assert_int_equal(openat(snapshot_directory(snapshot), "criu/core-1.img", O_WRONLY | O_CLOEXEC),
                     -1);
    assert_int_equal(errno, EROFS);
    fixture_root_remove(root);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_large_files),
                                       cmocka_unit_test(test_writers_of_large_files),
                                       cmocka_unit_test(test_protection_waits_for_writer)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
