/* SPDX-License-Identifier: Apache-2.0 */
/* Files and directories that other users control (base/basic/file.h). */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/mount.h"
#include "base/basic/text.h"

enum { LEVELS = 1000, DESCRIPTORS = 32, STACK_BYTES = 256 << 10 };

static char base[] = "/tmp/file-test-XXXXXX";

static int begin(void **state)
{
    (void)state;
    memcpy(base + strlen(base) - 6, "XXXXXX", 6);
    return mkdtemp(base) ? 0 : -1;
}

static int end(void **state)
{
    (void)state;
    return directory_remove_all(AT_FDCWD, base);
}

static int open_base(void)
{
    int fd = open(base, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    assert_true(fd >= 0);
    return fd;
}

/* Creates a deep tree. Each directory has the next level, a symbolic link, and a file with a name
 * that the removal itself uses. */
static void make_deep(int parent, const char *name)
{
    int directory = openat(parent, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    for (int i = 0; i < LEVELS; i++) {
        int below;

        assert_int_equal(mkdirat(directory, name, 0700), 0);
        below = openat(directory, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        assert_true(below >= 0);
        assert_int_equal(mknodat(below, ".removed-1", S_IFREG | 0600, 0), 0);
        assert_int_equal(symlinkat("/", below, "link"), 0);
        close_fd(&directory);
        directory = below;
    }
    close_fd(&directory);
}

static int remove_with_little(void *context)
{
    const struct rlimit files = {DESCRIPTORS, DESCRIPTORS}, stack = {STACK_BYTES, STACK_BYTES};

    (void)setrlimit(RLIMIT_NOFILE, &files);
    (void)setrlimit(RLIMIT_STACK, &stack);
    return directory_remove_all(AT_FDCWD, context);
}

static void deep_trees_are_removed(void **state)
{
    CLEANUP(free_ptr) char *path = text_format("%s/tree", base);
    CLEANUP(close_fd) int directory = open_base(), tree = -1;

    (void)state;
    assert_int_equal(mkdirat(directory, "tree", 0700), 0);
    tree = openat(directory, "tree", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    make_deep(tree, "a");
    make_deep(tree, ".removed-0");
    assert_int_equal(child_run(0, remove_with_little, path), 0);
    assert_int_equal(faccessat(directory, "tree", F_OK, 0), -1);
}

static void links_are_removed_and_not_followed(void **state)
{
    CLEANUP(close_fd) int directory = open_base();

    (void)state;
    assert_int_equal(mkdirat(directory, "kept", 0700), 0);
    assert_int_equal(file_write_atomic(directory, "kept/file", "x", 1), 0);
    assert_int_equal(mkdirat(directory, "tree", 0700), 0);
    assert_int_equal(symlinkat("../kept", directory, "tree/link"), 0);
    assert_int_equal(directory_remove_all(directory, "tree"), 0);
    assert_int_equal(symlinkat("kept", directory, "link"), 0);
    assert_int_equal(directory_remove_all(directory, "link"), 0);
    assert_int_equal(directory_remove_all(directory, "nothing"), 0);
    assert_int_equal(faccessat(directory, "link", F_OK, AT_SYMLINK_NOFOLLOW), -1);
    assert_int_equal(faccessat(directory, "kept/file", F_OK, 0), 0);
}

/* A program in another pid namespace may have the same pid, and write the same file. */
static void temporary_files_of_others_stay(void **state)
{
    CLEANUP(free_ptr) char *other = text_format("file.%d.tmp", (int)getpid());
    CLEANUP(close_fd) int directory = open_base();

    (void)state;
    assert_int_equal(file_create_synced(directory, other, "other", 5), 0);
    assert_int_equal(file_write_atomic(directory, "file", "text", 4), 0);
    assert_int_equal(faccessat(directory, "file", F_OK, 0), 0);
    assert_int_equal(faccessat(directory, other, F_OK, 0), 0);
}

static void only_regular_files_are_read(void **state)
{
    CLEANUP(close_fd) int directory = open_base();
    CLEANUP(free_ptr) char *data = NULL;
    size_t length = 0;

    (void)state;
    assert_int_equal(file_write_atomic(directory, "file", "text", 4), 0);
    assert_int_equal(symlinkat("file", directory, "link"), 0);
    assert_int_equal(mkfifoat(directory, "pipe", 0600), 0);
    assert_int_equal(file_read_regular(directory, "link", 10, &data, &length), -ELOOP);
    assert_int_equal(file_read_regular(directory, "pipe", 10, &data, &length), -EINVAL);
    assert_int_equal(file_read_regular(directory, "file", 3, &data, &length), -EFBIG);
    assert_int_equal(file_read_regular(directory, "file", 10, &data, &length), 0);
    assert_string_equal(data, "text");
    assert_int_equal(length, 4);
}

/* A program that opens files by name in such a directory must not reach anything outside of it. */
static void restricted_directories_lead_nowhere(void **state)
{
    CLEANUP(close_fd) int directory = open_base(), store = -1, file = -1;

    (void)state;
    assert_int_equal(mkdirat(directory, "store", 0700), 0);
    assert_int_equal(file_write_atomic(directory, "outside", "x", 1), 0);
    assert_int_equal(file_write_atomic(directory, "store/file", "x", 1), 0);
    assert_int_equal(symlinkat("../outside", directory, "store/link"), 0);
    assert_int_equal(symlinkat("file", directory, "store/near"), 0);
    store = openat(directory, "store", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory_restrict(&store, -1) < 0) {
        print_message("needs root, and a kernel that can restrict a directory\n");
        skip();
    }
    assert_int_equal(openat(store, "link", O_RDWR | O_CREAT, 0600), -1);
    assert_int_equal(errno, ELOOP);
    assert_int_equal(openat(store, "near", O_RDONLY), -1);
    assert_int_equal(openat(store, "../outside", O_RDONLY), -1);
    file = openat(store, "new", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    assert_true(file >= 0);
    assert_int_equal(faccessat(directory, "store/new", F_OK, 0), 0);
}

static void ranges_are_read_whole_or_fail(void **state)
{
    CLEANUP(close_fd) int directory = open_base();
    CLEANUP(close_fd) int fd = openat(directory, "file", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    uint64_t count = 100;
    char data[8];

    (void)state;
    assert_int_equal(file_write_at(fd, "abcdef", 6, 2), 0);
    assert_int_equal(file_read_at(fd, data, 7, 1), 0);
    assert_memory_equal(data, "\0abcdef", 7);
    assert_int_equal(file_read_at(fd, data, 0, 50), 0);
    assert_int_equal(file_read_at(fd, data, 1, 8), -ENODATA);
    assert_int_equal(file_read_counted(fd, data, 8, 5, &count), -ENODATA);
    assert_int_equal(count, 103);
    assert_memory_equal(data, "def", 3);
    assert_int_equal(file_read_at(directory, data, 1, 0), -EISDIR);
}

static void a_short_write_is_continued_until_it_fails(void **state)
{
    CLEANUP(close_fd) int directory = open_base();
    CLEANUP(close_fd) int fd = openat(directory, "file", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    struct rlimit before;
    uint64_t count = 100;
    int r;

    (void)state;
    assert_true(signal(SIGXFSZ, SIG_IGN) != SIG_ERR);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &before), 0);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){6, before.rlim_max}), 0);
    r = file_write_counted(fd, "abcdef", 6, 2, &count);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);
    assert_int_equal(r, -EFBIG);
    assert_int_equal(count, 104);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(deep_trees_are_removed, begin, end),
        cmocka_unit_test_setup_teardown(links_are_removed_and_not_followed, begin, end),
        cmocka_unit_test_setup_teardown(only_regular_files_are_read, begin, end),
        cmocka_unit_test_setup_teardown(temporary_files_of_others_stay, begin, end),
        cmocka_unit_test_setup_teardown(restricted_directories_lead_nowhere, begin, end),
        cmocka_unit_test_setup_teardown(ranges_are_read_whole_or_fail, begin, end),
        cmocka_unit_test_setup_teardown(a_short_write_is_continued_until_it_fails, begin, end),
    };

    return cmocka_run_group_tests_name("file", tests, NULL, NULL);
}
