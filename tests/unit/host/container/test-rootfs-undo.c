/* SPDX-License-Identifier: Apache-2.0 */
/* Special cases of undoing an archive. fixture_round_trip() undoes all usual kinds of changes. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "fixture.h"
#include "host/files/undo.h"

static void mount_both(const char *base, struct layers *from, struct layers *to)
{
    CLEANUP(free_ptr) char *image = text_format("%s/image", base);
    CLEANUP(close_fd) int root = -1;

    MUST(mkdir(image, 0755) == 0);
    fixture_image(image);
    root = open(image, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    put_file(root, "etc/shared", "anybody may write this\n", 0666);
    MUST(layers_mount(from, base, "from", image, "") && layers_mount(to, base, "to", image, ""));
}

static void test_few_descriptors(void **state)
{
    CLEANUP(close_fd) int archive = fixture_archive();
    struct rlimit usual, few;
    struct rootfs_summary sum;
    struct layers from, to;

    mount_both(*state, &from, &to);
    MUST(directory_remove_all(from.merged_fd, "opt/many") == 0);
    fixture_save(&from, NULL, archive, &sum);
    MUST(getrlimit(RLIMIT_NOFILE, &usual) == 0);
    few = (struct rlimit){.rlim_cur = 32, .rlim_max = usual.rlim_max}; /* there are 40 files */
    MUST(setrlimit(RLIMIT_NOFILE, &few) == 0);
    fixture_undo(archive, &to, &(struct rootfs_apply_options){0});
    MUST(setrlimit(RLIMIT_NOFILE, &usual) == 0);
    layers_unmount(&from);
    layers_unmount(&to);
}

static void test_hard_links(void **state)
{
    static const char *const names[] = {"usr/bin/one", "usr/bin/other-name", "opt/third-name"};
    CLEANUP(close_fd) int archive = fixture_archive();
    struct rootfs_summary sum;
    struct layers from, to;
    struct stat st;

    mount_both(*state, &from, &to);
    for (size_t i = 0; i < 3; i++)
        MUST(unlinkat(from.merged_fd, names[i], 0) == 0);
    fixture_save(&from, NULL, archive, &sum);
    fixture_undo(archive, &to, &(struct rootfs_apply_options){0});
    MUST(fstatat(to.upper_fd, names[0], &st, 0) == 0);
    assert_int_equal(st.st_nlink, 3);
    layers_unmount(&from);
    layers_unmount(&to);
}

static void overwrite(int root, const char *path)
{
    CLEANUP(close_fd) int fd = openat(root, path, O_WRONLY | O_TRUNC | O_CLOEXEC);

    MUST(fd >= 0 && file_write_all(fd, "new\n", 4) == 0);
}

/* A user who may not write to the directory keeps the file, and replaces its contents. */
static void test_overwritten_file(void **state)
{
    const struct credentials user = {.users = {7, 7, 7, 7}, .groups = {7, 7, 7, 7}};
    CLEANUP(close_fd) int archive = fixture_archive();
    struct rootfs_summary sum;
    struct layers from, to;

    mount_both(*state, &from, &to);
    overwrite(from.merged_fd, "etc/shared");
    fixture_save(&from, NULL, archive, &sum);
    fixture_undo(archive, &to, &(struct rootfs_apply_options){.creator = &user});
    /* It was really written. */
    assert_int_equal(faccessat(to.upper_fd, "etc/shared", F_OK, 0), 0);
    layers_unmount(&from);
    layers_unmount(&to);
}

static void test_lost_contents(void **state)
{
    const struct rootfs_apply_options options = {0};
    CLEANUP(close_fd) int archive = fixture_archive();
    CLEANUP(error_done) struct error error = ERROR_INIT;
    struct rootfs_undo *undo = NULL;
    struct rootfs_summary sum;
    struct layers from, to;

    mount_both(*state, &from, &to);
    overwrite(from.merged_fd, "etc/shared");
    put_file(from.merged_fd, "usr/new", "", 0644);
    fixture_save(&from, NULL, archive, &sum);
    assert_int_equal(rootfs_undo_prepare(archive, to.merged_fd, &options, &undo, NULL), 0);
    overwrite(to.merged_fd, "etc/shared");
    fixture_apply(archive, &to);
    assert_true(rootfs_undo_run(undo, &error) < 0);
    assert_non_null(strstr(error.message, "/etc/shared"));
    assert_int_equal(faccessat(to.merged_fd, "usr/new", F_OK, 0), -1);
    rootfs_undo_free(undo);
    layers_unmount(&from);
    layers_unmount(&to);
}

int main(void)
{
    const struct CMUnitTest tests[] = {ON_BOTH(test_few_descriptors), ON_BOTH(test_hard_links),
                                       ON_BOTH(test_overwritten_file), ON_BOTH(test_lost_contents)};

    if (!fixture_isolate())
        return 77;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
