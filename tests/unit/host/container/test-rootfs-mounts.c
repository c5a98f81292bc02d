/* SPDX-License-Identifier: Apache-2.0 */
/* What is mounted over a root file system, and what the caller excludes, is not in its archive. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "fixture.h"

static void bind_over(const struct layers *layers, const char *what, const char *path)
{
    CLEANUP(free_ptr) char *point = text_format("%s/%s", layers->merged, path);

    MUST(mount(what, point, NULL, MS_BIND, NULL) == 0);
}

static bool has(int directory, const char *path)
{
    return faccessat(directory, path, F_OK, AT_SYMLINK_NOFOLLOW) == 0;
}

static void make_volume(const char *base, const char *name)
{
    CLEANUP(free_ptr) char *volume = text_format("%s/%s", base, name);
    CLEANUP(free_ptr) char *file = text_format("%s/keep", volume);
    CLEANUP(close_fd) int fd = -1;

    MUST(mkdir(volume, 0700) == 0);
    fd = open(file, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    MUST(fd >= 0);
}

/* Creates mounts like a runtime: empty files and directories in the upper layer, with something
 * mounted on them. */
static void make_mounted(struct layers *layers, const char *base, const char *name,
                         const char *image)
{
    CLEANUP(free_ptr) char *volume = text_format("%s/volume-%s", base, name);
    CLEANUP(free_ptr) char *file = text_format("%s/keep", volume);
    CLEANUP(free_ptr) char *volume_name = text_format("volume-%s", name);

    make_volume(base, volume_name);
    MUST(layers_mount(layers, base, name, image, ""));
    put_directory(layers->merged_fd, "data", 0755);
    put_file(layers->merged_fd, "etc/hosts", "", 0644);
    put_file(layers->merged_fd, "etc/config", "", 0644);
    put_directory(layers->merged_fd, "proc", 0555);
    put_file(layers->merged_fd, ".dockerenv", "", 0755);
    bind_over(layers, volume, "data");
    bind_over(layers, volume, "opt/many");
    bind_over(layers, file, "etc/hosts");
    bind_over(layers, file, "etc/config");
}

static void test_mounts(void **state)
{
    static const char *const exclusions[] = {"/var/cache", "*.pyc", "__pycache__", NULL};
    CLEANUP(free_ptr) char *image = text_format("%s/image", (char *)*state);
    CLEANUP(close_fd) int archive = fixture_archive();
    struct rootfs_summary sum;
    struct layers from, to;

    MUST(mkdir(image, 0755) == 0);
    fixture_image(image);
    make_mounted(&from, *state, "from", image);
    make_mounted(&to, *state, "to", image);
    put_file(from.merged_fd, "data/written", "into the volume", 0644);
    put_file(from.merged_fd, "proc/x", "", 0644);
    put_directory(from.merged_fd, "var/cache", 0755);
    put_file(from.merged_fd, "var/cache/x", "", 0644);
    put_directory(from.merged_fd, "usr/__pycache__", 0755);
    put_file(from.merged_fd, "usr/__pycache__/x", "", 0644);
    put_file(from.merged_fd, "usr/x.pyc", "", 0644);
    put_file(from.merged_fd, "usr/x.py", "", 0644);
    fixture_save(&from, exclusions, archive, &sum);
    assert_int_equal(sum.mount_points, 1); /* data; not the file etc/config */
    assert_int_equal(sum.files, 1);
    fixture_apply(archive, &to);
    assert_true(has(to.merged_fd, "usr/x.py") && has(to.merged_fd, "data/keep"));
    assert_true(has(to.merged_fd, "opt/many/keep"));
    assert_false(has(to.merged_fd, "data/written") || has(to.merged_fd, "proc/x"));
    assert_false(has(to.merged_fd, "var/cache") || has(to.merged_fd, "usr/__pycache__"));
    assert_false(has(to.merged_fd, "usr/x.pyc"));
    layers_unmount(&from);
    layers_unmount(&to);
}

/* A restored process opens its files again, so these are saved even where everything is excluded.
 * The rest of their directories is as in the image. */
static void test_required_files(void **state)
{
    static const char *const exclusions[] = {"*/.cache", "/opt/many", "*.pyc", NULL};
    static const char *const required[] = {
        "home", "home/.cache", "home/.cache/logs",  "home/.cache/logs/open",
        "opt",  "opt/many",    "opt/many/file-new", "usr/open.pyc"};
    CLEANUP(free_ptr) char *image = text_format("%s/image", (char *)*state);
    CLEANUP(close_fd) int archive = fixture_archive();
    struct layers from, to;
    struct rootfs_source source = {.exclusions = exclusions};
    json_t *paths = json_object();

    for (size_t i = 0; i < sizeof required / sizeof required[0]; i++)
        MUST(json_object_set_new(paths, required[i], json_true()) == 0);
    MUST(mkdir(image, 0755) == 0);
    fixture_image(image);
    MUST(layers_mount(&from, *state, "from", image, "") &&
         layers_mount(&to, *state, "to", image, ""));
    put_directory(from.merged_fd, "home/.cache", 0711);
    put_directory(from.merged_fd, "home/.cache/logs", 0700);
    put_file(from.merged_fd, "home/.cache/logs/open", "a log", 0644);
    put_file(from.merged_fd, "home/.cache/logs/old", "", 0644);
    put_file(from.merged_fd, "home/.cache/weights", "", 0644);
    MUST(directory_remove_all(from.merged_fd, "opt/many") == 0);
    put_directory(from.merged_fd, "opt/many", 0755);
    put_file(from.merged_fd, "opt/many/file-new", "", 0644);
    put_file(from.merged_fd, "usr/open.pyc", "", 0644);
    put_file(from.merged_fd, "usr/other.pyc", "", 0644);
    source.upper = from.upper_fd;
    source.merged = from.merged_fd;
    source.required = paths;
    MUST(rootfs_save(&source, archive, NULL, NULL) == 0);
    fixture_apply(archive, &to);
    assert_true(has(to.merged_fd, "home/.cache/logs/open") && has(to.merged_fd, "usr/open.pyc"));
    assert_true(has(to.merged_fd, "opt/many/file-new") && has(to.merged_fd, "opt/many/file-3"));
    assert_false(has(to.merged_fd, "home/.cache/logs/old") || has(to.merged_fd, "usr/other.pyc"));
    assert_false(has(to.merged_fd, "home/.cache/weights"));
    json_decref(paths);
    layers_unmount(&from);
    layers_unmount(&to);
}

int main(void)
{
    const struct CMUnitTest tests[] = {ON_BOTH(test_mounts), ON_BOTH(test_required_files)};

    if (!fixture_isolate())
        return 77;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
