/* SPDX-License-Identifier: Apache-2.0 */
/* Deletes snapshots where other machines may read them, and in the image of a container. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "data/store/gc.h"
#include "data/store/scratch.h"
#include "fixture.h"

static int set_up(void **state, const char *type)
{
    char *root = fixture_root();

    (void)unsetenv("STASIS_FAULT");
    *state = root;
    return mount("none", root, type, 0, NULL);
}

/* The program knows nothing about ramfs. So it stands for file systems whose locks other machines
 * don't see. */
static int set_up_shared(void **state)
{
    return set_up(state, "ramfs");
}

static int set_up_local(void **state)
{
    return set_up(state, "tmpfs");
}

static int tear_down(void **state)
{
    (void)umount2(*state, MNT_DETACH);
    fixture_root_remove(*state);
    return 0;
}

/* Creates the directory of a writer on another machine, and returns whether it remains. */
static bool keeps_other_writer(const char *root)
{
    struct scratch_name name = scratch_name_new(SCRATCH_STAGING, 7);
    CLEANUP(free_ptr) char *text = NULL;
    CLEANUP(free_ptr) char *path = NULL;

    name.host ^= 1;
    text = scratch_name_format(&name);
    path = text_format("%s/one/versions/%s", root, text);
    assert_int_equal(directory_create_all(path, 0700), 0);
    fixture_snapshot(root, "one", NULL);
    return fixture_exists("%s", path);
}

static void test_writer_on_another_machine(void **state)
{
    assert_true(keeps_other_writer(*state));
}

/* There the lock would show that the writer is alive. */
static void test_writer_of_earlier_boot(void **state)
{
    assert_false(keeps_other_writer(*state));
}

static struct gc_result collect(const char *root)
{
    const struct gc_options options = {0};
    struct gc_result result = GC_RESULT_INIT;

    assert_int_equal(store_gc(fixture_store(root), &options, &result, NULL), 0);
    return result;
}

static int delete_one(const char *root)
{
    int r = store_delete(fixture_store(root), "one@1", NULL);

    return r < 0 ? 100 : r;
}

/* A process on another machine has the version open, and its lock is not visible here. */
static void test_deleted_version_is_readable(void **state)
{
    const char *root = *state;
    CLEANUP(free_ptr) char *version = text_format("%s/one/versions/1", root);
    CLEANUP(free_ptr) char *done = text_format("%s/one/" SNAPSHOT_DONE, root);
    const struct timespec old[2] = {{.tv_sec = time(NULL) - 86400}, {.tv_sec = time(NULL) - 86400}};
    CLEANUP(close_fd) int reader = -1;
    struct gc_result result;

    fixture_snapshot(root, "one", NULL);
    fixture_text(AT_FDCWD, done, "{}");
    reader = open(version, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_int_equal(futimens(reader, old), 0);
    assert_int_equal(WEXITSTATUS(fixture_child(delete_one, root, "")), STORE_FREED_LATER);
    assert_false(fixture_exists("%s", version));
    assert_false(fixture_exists("%s", done));
    result = collect(root);
    assert_int_equal(result.count, 1);
    assert_true(result.items[0].later);
    assert_int_equal(result.bytes, 0);
    gc_result_done(&result);
    assert_int_equal(faccessat(reader, "manifest.json", F_OK, 0), 0);
    assert_int_equal(futimens(reader, old), 0);
    result = collect(root);
    assert_int_equal(result.count, 1);
    assert_true(result.bytes > 0);
    gc_result_done(&result);
    assert_int_equal(fixture_count("%s", root), 0);
}

/* Returns the directory of a container whose image has the snapshot one@1. The caller frees it. */
static char *mount_container(const char *root)
{
    CLEANUP(free_ptr)
    char *options = text_format("lowerdir=%s/image,upperdir=%s/upper,workdir=%s/work,"
                                "redirect_dir=off",
                                root, root, root);
    static const char *const names[] = {"image", "upper", "work", "container"};
    char *container = text_format("%s/container", root);

    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        CLEANUP(free_ptr) char *path = text_format("%s/%s", root, names[i]);

        assert_int_equal(mkdir(path, 0700), 0);
        if (i == 0)
            fixture_snapshot(path, "one", NULL);
    }
    assert_int_equal(mount("none", container, "overlay", 0, options), 0);
    return container;
}

static void test_snapshot_in_image(void **state)
{
    CLEANUP(free_ptr) char *container = mount_container(*state);
    CLEANUP(snapshot_list_done) struct snapshot_list list = SNAPSHOT_LIST_INIT;

    assert_int_equal(fixture_child(delete_one, container, "image-delete:kill"), SIGKILL);
    assert_int_equal(store_list(fixture_store(container), NULL, &list, NULL), 0);
    assert_int_equal(list.count, 1);
    assert_int_equal(list.entries[0].state, SNAPSHOT_DAMAGED);
    assert_int_equal(delete_one(container), 0);
    assert_int_equal(fixture_count("%s", container), 0);
    assert_int_equal(umount2(container, MNT_DETACH), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_writer_on_another_machine, set_up_shared, tear_down),
        cmocka_unit_test_setup_teardown(test_writer_of_earlier_boot, set_up_local, tear_down),
        cmocka_unit_test_setup_teardown(test_deleted_version_is_readable, set_up_shared, tear_down),
        cmocka_unit_test_setup_teardown(test_snapshot_in_image, set_up_local, tear_down),
    };

    if (geteuid() != 0 || unshare(CLONE_NEWNS) < 0 ||
        mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0) {
        print_message("needs the right to mount\n");
        return 77;
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
