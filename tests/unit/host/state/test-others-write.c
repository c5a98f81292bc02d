/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restores files into directories that other processes write to at the same time. Whatever they do
 * with the files that they find, each file belongs to the right user from the start, or is
 * complete.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "fixture.h"
#include "host/files/path.h"
#include "host/state/kept-files.h"

enum { USER = 1000, FILES = 400, MODE = 04755 };

static const struct credentials user = {.users = {USER, USER, USER, USER},
                                        .groups = {USER, USER, USER, USER}};
static const struct credentials root = {.capabilities = {[CAPABILITIES_PERMITTED] = UINT64_MAX}};

/* Scans a directory in a loop, like an attacker who waits for an opportunity. */
struct watch {
    int directory;
    bool by_root; /* root creates the files */
    atomic_bool ends;
    unsigned seen, wrong;
};

/* Root creates files in a directory that is closed to others. */
static bool is_closed(const struct statx *st)
{
    return S_ISDIR(st->stx_mode) && st->stx_uid == 0 && (st->stx_mode & 0777) == 0700;
}

static void *watch_names(void *context)
{
    struct watch *watch = context;

    do {
        CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;

        MUST(name_list_read(watch->directory, &list) == 0);
        for (size_t i = 0; i < list.count; i++) {
            struct statx st;

            if (name_stat(watch->directory, list.names[i], &st) < 0)
                continue;
            watch->seen++;
            watch->wrong += watch->by_root ? !is_closed(&st) && (st.stx_uid != USER ||
                                                                 (st.stx_mode & 07777) != MODE)
                                           : st.stx_uid != USER;
        }
    } while (!watch->ends);
    return NULL;
}

struct scene {
    char *from, *to;
    int from_fd, to_fd, archive;
};

static int set_up(void **state)
{
    struct scene *scene = allocate(sizeof *scene);

    scene->from = fixture_directory(32);
    scene->to = fixture_directory(32);
    scene->from_fd = open(scene->from, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    scene->to_fd = open(scene->to, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    scene->archive = fixture_archive();
    MUST(scene->from_fd >= 0 && scene->to_fd >= 0);
    MUST(fchmod(scene->from_fd, 0755) == 0 && fchmod(scene->to_fd, 0755) == 0);
    *state = scene;
    return 0;
}

static int tear_down(void **state)
{
    struct scene *scene = *state;

    close_fd(&scene->from_fd);
    close_fd(&scene->to_fd);
    close_fd(&scene->archive);
    fixture_directory_remove(scene->from);
    fixture_directory_remove(scene->to);
    free(scene);
    return 0;
}

static void give(int directory, const char *name, unsigned id)
{
    MUST(fchownat(directory, name, id, id, AT_SYMLINK_NOFOLLOW) == 0);
}

static void put_file_of(int directory, const char *name, const char *text, unsigned mode,
                        unsigned id)
{
    put_file(directory, name, text, mode);
    give(directory, name, id);
    MUST(fchmodat(directory, name, mode, 0) == 0); /* chown has removed the setuid bits */
}

static void put_directory_of(int directory, const char *name, unsigned mode, unsigned id)
{
    put_directory(directory, name, mode);
    give(directory, name, id);
}

static void save(const struct scene *scene)
{
    struct tree_source source = {.directory = scene->from_fd};

    MUST(tree_save(&source, scene->archive, NULL, NULL) == 0);
}

static int apply(const struct scene *scene, const struct credentials *creator, struct error *error)
{
    const struct rootfs_apply_options options = {.creator = creator};

    return tree_apply(scene->archive, scene->to_fd, &options, NULL, error);
}

static int provide(const struct scene *scene, const struct credentials *creator,
                   struct error *error)
{
    const struct rootfs_apply_options options = {.creator = creator};
    struct kept_files made = KEPT_FILES_INIT;
    int r = kept_files_restore(scene->archive, scene->to_fd, &options, false, &made, error);

    if (r == 0)
        assert_int_equal(made.count, FILES);
    kept_files_done(&made);
    return r;
}

static void bring_files(const struct scene *scene, const struct credentials *creator,
                        int bring(const struct scene *, const struct credentials *, struct error *))
{
    struct watch watch = {.by_root = creator == &root};
    struct error error = ERROR_INIT;
    pthread_t thread;

    put_directory_of(scene->from_fd, "free", 0777, USER);
    for (int i = 0; i < FILES; i++) {
        CLEANUP(free_ptr) char *name = text_format("free/file-%d", i);

        put_file_of(scene->from_fd, name, "program", MODE, USER);
    }
    save(scene);
    put_directory_of(scene->to_fd, "free", 0777, USER);
    watch.directory = openat(scene->to_fd, "free", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    MUST(pthread_create(&thread, NULL, watch_names, &watch) == 0);
    if (bring(scene, creator, &error) < 0)
        fail_msg("%s: %s", error.code, error.message);
    watch.ends = true;
    MUST(pthread_join(thread, NULL) == 0);
    close_fd(&watch.directory);
    assert_true(watch.seen > 0);
    assert_int_equal(watch.wrong, 0);
}

static void test_tree_of_user(void **state)
{
    bring_files(*state, &user, apply);
}

static void test_tree_of_root(void **state)
{
    bring_files(*state, &root, apply);
}

static void test_missing_files_of_user(void **state)
{
    bring_files(*state, &user, provide);
}

static void test_missing_files_of_root(void **state)
{
    bring_files(*state, &root, provide);
}

static struct stat stat_of(const struct scene *scene, const char *name)
{
    struct stat st;

    MUST(fstatat(scene->to_fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0);
    return st;
}

/* The user may write to the file but not to its directory, and some rights come as attributes. */
static void test_rights_of_user(void **state)
{
    /* POSIX ACL: user::rwx, user:1000:rwx, group::r-x, mask::rwx, other::r-x */
    static const uint32_t acl[] = {2,          0x70001, UINT32_MAX, 0x70002, USER,      0x50004,
                                   UINT32_MAX, 0x70010, UINT32_MAX, 0x50020, UINT32_MAX};
    const struct scene *scene = *state;
    char text[8] = "";
    struct stat before;
    ino_t inode;
    int fd;

    put_directory(scene->from_fd, "etc", 0755);
    put_file_of(scene->from_fd, "etc/own", "new", 0644, USER);
    put_attribute(scene->from_fd, "etc", "system.posix_acl_default", acl, sizeof acl);
    save(scene);
    put_directory(scene->to_fd, "etc", 0755);
    put_file_of(scene->to_fd, "etc/own", "old one", 0644, USER);
    inode = stat_of(scene, "etc/own").st_ino;
    before = stat_of(scene, "etc");
    assert_int_equal(apply(scene, &user, NULL), 0);
    assert_int_equal(stat_of(scene, "etc/own").st_ino, inode);
    assert_int_equal(stat_of(scene, "etc").st_mtim.tv_nsec, before.st_mtim.tv_nsec);
    fd = openat(scene->to_fd, "etc/own", O_RDONLY | O_CLOEXEC);
    assert_int_equal(read(fd, text, sizeof text), 3);
    assert_string_equal(text, "new");
    close_fd(&fd);
    fd = openat(scene->to_fd, "etc", O_RDONLY | O_CLOEXEC);
    assert_int_equal(fgetxattr(fd, "system.posix_acl_default", NULL, 0), -1);
    close_fd(&fd);
    assert_int_equal(setfsuid((uid_t)-1), 0); /* this thread is root again */
    assert_int_equal(unlinkat(scene->to_fd, "etc/own", 0), 0);
}

/* Files of root stay as they are in the target. But without his own files a workload would fail
 * later. */
static void test_lost_file(void **state)
{
    const struct scene *scene = *state;
    struct error error = ERROR_INIT;

    put_directory(scene->from_fd, "sudo", 0755);
    put_file(scene->from_fd, "sudo/token", "of root", 0600);
    save(scene);
    assert_int_equal(apply(scene, &user, NULL), 0);
    assert_int_equal(faccessat(scene->to_fd, "sudo", F_OK, 0), -1);
    put_directory_of(scene->from_fd, "service", 0755, USER);
    MUST(ftruncate(scene->archive, 0) == 0 && lseek(scene->archive, 0, SEEK_SET) == 0);
    save(scene);
    assert_int_equal(apply(scene, &user, &error), -EPERM);
    assert_string_equal(error.code, "target-privileges");
    error_done(&error);
    put_directory_of(scene->to_fd, "service", 0755, USER);
    assert_int_equal(apply(scene, &user, NULL), 0);
    assert_int_equal(apply(scene, &root, NULL), 0);
    assert_int_equal(faccessat(scene->to_fd, "sudo/token", F_OK, 0), 0);
}

/* The owner can make all of these, although their final modes don't allow it. */
static void test_read_only_objects(void **state)
{
    const struct scene *scene = *state;
    CLEANUP(free_ptr) char *from = NULL, *to = NULL;
    CLEANUP(free_ptr) char *file = text_format("%s/home/cache/file", scene->from);

    put_directory_of(scene->from_fd, "home", 0500, USER);
    put_directory_of(scene->from_fd, "home/cache", 0555, USER);
    put_file_of(scene->from_fd, "home/cache/file", "module", 0444, USER);
    MUST(setxattr(file, "user.origin", "x", 1, 0) == 0 || errno == ENOTSUP); /* before Linux 6.6 */
    put_file_of(scene->from_fd, "state", "new", 0400, USER);
    put_time(scene->from_fd, ".", 1, 0);
    save(scene);
    put_directory_of(scene->to_fd, "home", 0555, USER);
    put_directory_of(scene->to_fd, "home/deleted", 0555, USER);
    put_file_of(scene->to_fd, "home/deleted/file", "old", 0444, USER);
    put_file_of(scene->to_fd, "state", "old one", 0444, USER);
    put_time(scene->to_fd, ".", 1, 0);
    assert_int_equal(apply(scene, &user, NULL), 0);
    from = fixture_describe(scene->from);
    to = fixture_describe(scene->to);
    assert_string_equal(from, to);
}

static void test_skipped_files(void **state)
{
    const struct scene *scene = *state;
    const struct rootfs_apply_options options = {.creator = &user};
    struct rootfs_summary summary;

    put_file(scene->from_fd, "of-a-hook", "same", 0644);
    put_file(scene->from_fd, "of-a-script", "new", 0644);
    save(scene);
    put_file(scene->to_fd, "of-a-hook", "same", 0644);
    assert_int_equal(tree_apply(scene->archive, scene->to_fd, &options, &summary, NULL), 0);
    assert_int_equal(summary.skipped, 1);
    assert_string_equal(summary.first_skipped, "/of-a-script");
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_tree_of_user),          TEST(test_tree_of_root),
        TEST(test_missing_files_of_user), TEST(test_missing_files_of_root),
        TEST(test_rights_of_user),        TEST(test_lost_file),
        TEST(test_skipped_files),         TEST(test_read_only_objects),
    };

    if (!fixture_isolate())
        return 77;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
