/* SPDX-License-Identifier: Apache-2.0 */
/* A snapshot of a container refers only to model files that a new container has. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#include "base/basic/file.h"
#include "base/basic/text.h"
#include "fixture.h"
#include "operations/capture/model-choice.h"
#include "operations/capture/steps.h"

#define MOUNTS                                                                       \
    "1 0 0:1 / / rw - overlay overlay rw\n"                                          \
    "2 1 8:1 /models /claim rw - ext4 /dev/a rw\n"                                   \
    "3 1 8:1 /pods/1/volumes/kubernetes.io~empty-dir/a /empty rw - ext4 /dev/a rw\n" \
    "4 1 0:2 / /shm rw - tmpfs shm rw\n"

static enum mount_role roles[] = {MOUNT_ROOT, MOUNT_VOLUME, MOUNT_VOLUME, MOUNT_MEMORY};
static struct capture_container container = {.view = {.roles = roles}};
static char *folder;
static int root;

static int set_up_container(void **state)
{
    static const char *const files[] = {"image", "written", "claim/m", "empty/m", "shm/m"};
    static const char *const folders[] = {"claim", "empty", "shm", "upper"};

    (void)state;
    folder = fixture_root();
    root = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    for (size_t i = 0; i < sizeof folders / sizeof *folders; i++)
        fixture_directory(root, folders[i]);
    for (size_t i = 0; i < sizeof files / sizeof *files; i++)
        fixture_text(root, files[i], "weights");
    fixture_text(root, "upper/written", "weights");
    container.upper = file_open_beneath(root, "upper", O_RDONLY | O_DIRECTORY, 0);
    return symlinkat("/claim/m", root, "empty/link") || symlinkat("/empty/m", root, "claim/link") ||
           symlinkat("m", root, "claim/alias") ||
           mount_table_parse(text_copy(MOUNTS), &container.view.mounts);
}

static int tear_down_container(void **state)
{
    (void)state;
    mount_table_done(&container.view.mounts);
    close_fd(&container.upper);
    close_fd(&root);
    fixture_root_remove(folder);
    return 0;
}

/* `expected`: the path that the snapshot refers to, or a part of the note. */
static void expect_choice(const char *path, uint64_t before_usec, const char *expected)
{
    const struct capture_request request = {.models_before_usec = before_usec};
    struct capture capture = {.request = &request, .source = {.container = &container}};
    struct model_set *set = &capture.models.set;

    *set = (struct model_set){allocate(sizeof *set->files), 1};
    set->files[0] = (struct model_file){.path = text_copy(path),
                                        .fd = file_open_in_root(root, path, O_RDONLY, 0)};
    capture_models_choose(&capture, root, true);
    assert_int_equal(set->count, expected[0] == '/');
    if (set->count > 0) {
        assert_string_equal(set->files[0].path, expected);
        assert_null(capture.models.unused);
    } else {
        assert_non_null(strstr(capture.models.unused, path));
        assert_non_null(strstr(capture.models.unused, expected));
    }
    capture_models_done(&capture.models);
}

static void only_the_image_and_volumes_count(void **state)
{
    (void)state;
    expect_choice("/image", 0, "/image");
    expect_choice("/claim/m", 0, "/claim/m");
    expect_choice("/written", 0, "written by the container");
    expect_choice("/empty/m", 0, "emptyDir");
    expect_choice("/shm/m", 0, "tmpfs");
}

static void links_are_followed(void **state)
{
    (void)state;
    expect_choice("/claim/alias", 0, "/claim/alias");
    expect_choice("/empty/link", 0, "/claim/m");
    expect_choice("/claim/link", 0, "emptyDir");
}

static void a_download_with_an_old_date_is_new(void **state)
{
    const struct timespec old[2] = {{.tv_sec = 1}, {.tv_sec = 1}};

    (void)state;
    assert_int_equal(utimensat(root, "claim/m", old, 0), 0);
    expect_choice("/claim/m", 5000000, "after the workload had started");
    expect_choice("/claim/m", UINT64_MAX, "/claim/m");
}

static void only_what_a_new_pod_finds_is_compared(void **state)
{
    static const char *const paths[] = {"/claim/m", "/image", "/written", "/empty/m"};
    const struct capture capture = {.source = {.container = &container}};

    (void)state;
    container.view.pid = 1; /* it is older than the files */
    for (size_t i = 0; i < sizeof paths / sizeof *paths; i++) {
        CLEANUP(close_fd) int fd = file_open_in_root(root, paths[i], O_RDONLY, 0);

        assert_int_equal(capture_model_file_is_own(&capture, paths[i], fd), i > 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_the_image_and_volumes_count),
        cmocka_unit_test(links_are_followed),
        cmocka_unit_test(a_download_with_an_old_date_is_new),
        cmocka_unit_test(only_what_a_new_pod_finds_is_compared),
    };

    return cmocka_run_group_tests(tests, set_up_container, tear_down_container);
}
