/* SPDX-License-Identifier: Apache-2.0 */
/* Records of suspended process trees: creating, reading and removing them
 * (host/records/suspensions.h).
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "host/records/suspensions.h"

struct scene {
    char *state, *files;
    int directory;
};

/* Returns the first process of the suspended tree that `pid` belongs to, or 0. */
static pid_t suspended_root(const struct scene *scene, pid_t pid)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    pid_t member = 0, root;

    assert_int_equal(process_tree_read(pid, &tree, NULL), 0);
    root = suspension_find(scene->state, &tree, &member);
    assert_true(root == 0 || member == pid);
    return root;
}

/* Whether any process of ours is suspended. */
static bool has_suspended_process(const struct scene *scene)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;

    assert_int_equal(process_tree_read(getpid(), &tree, NULL), 0);
    return suspension_find(scene->state, &tree, NULL) != 0;
}

/* `start`: start time of the first process of the tree. `member`: another one with GPU state, or
 * 0. */
static void draft(const struct scene *scene, uint64_t start, pid_t member)
{
    json_t *record =
        json_pack("{ss sI s[{si sI}]}", "files", scene->files, "root_start", (json_int_t)start,
                  "processes", "pid", (int)member, "start", (json_int_t)process_start_time(member));

    assert_int_equal(mkdir(scene->files, 0700), 0);
    assert_int_equal(suspension_write_draft(scene->directory, record, NULL), 0);
    json_decref(record);
}

static int begin(void **state)
{
    struct scene *scene = allocate(sizeof *scene);

    scene->state = text_copy("/tmp/suspensions-XXXXXX");
    assert_non_null(mkdtemp(scene->state));
    scene->files = text_format("%s/" SUSPENSION_FILES_PREFIX "1", scene->state);
    assert_int_equal(suspension_open(scene->state, getpid(), &scene->directory, NULL), 0);
    *state = scene;
    return 0;
}

static int end(void **state)
{
    struct scene *scene = *state;

    close_fd(&scene->directory);
    assert_int_equal(directory_remove_all(AT_FDCWD, scene->state), 0);
    free(scene->state);
    free(scene->files);
    free(scene);
    return 0;
}

static void test_life(void **state)
{
    const struct scene *scene = *state;
    json_t *record = NULL;

    assert_true(suspension_read(scene->directory, &record, NULL) < 0);
    draft(scene, process_start_time(getpid()), 0);
    assert_false(suspension_exists(scene->directory) || suspended_root(scene, getpid()));
    assert_int_equal(suspension_begin(scene->directory, NULL), 0);
    assert_true(suspension_exists(scene->directory));
    assert_int_equal(suspended_root(scene, getpid()), getpid());
    suspension_drop_draft(scene->directory);
    assert_int_equal(access(scene->files, F_OK), 0);
    assert_int_equal(suspension_read(scene->directory, &record, NULL), 0);
    assert_string_equal(json_string_value(json_object_get(record, "files")), scene->files);
    json_decref(record);
    assert_int_equal(suspension_end(scene->directory, NULL), 0);
    assert_false(suspension_exists(scene->directory));
    suspension_drop_draft(scene->directory);
    assert_int_equal(access(scene->files, F_OK), -1);
}

static void test_of_another_process(void **state)
{
    struct scene *scene = *state;

    draft(scene, process_start_time(getpid()) + 1, 0);
    assert_int_equal(suspension_begin(scene->directory, NULL), 0);
    assert_int_equal(suspended_root(scene, getpid()), 0);
    suspensions_forget_ended(scene->state);
    assert_int_equal(access(scene->files, F_OK), 0); /* somebody works with it */
    close_fd(&scene->directory);
    suspensions_forget_ended(scene->state);
    assert_int_equal(access(scene->files, F_OK), -1);
}

static void test_living_ones_stay(void **state)
{
    struct scene *scene = *state;

    draft(scene, process_start_time(getpid()), 0);
    assert_int_equal(suspension_begin(scene->directory, NULL), 0);
    close_fd(&scene->directory);
    suspensions_forget_ended(scene->state);
    assert_int_equal(access(scene->files, F_OK), 0);
    assert_int_equal(suspended_root(scene, getpid()), getpid());
}

static int wait_for_signal(void *context)
{
    (void)context;
    return pause();
}

/* A shell was suspended with its child, and has ended since. The child still needs its memory. */
static void test_members_outlive_the_root(void **state)
{
    struct scene *scene = *state;
    pid_t child = child_start(CHILD_DIES_WITH_PARENT, wait_for_signal, NULL);

    assert_true(child > 0);
    draft(scene, process_start_time(getpid()) + 1, child);
    assert_int_equal(suspension_begin(scene->directory, NULL), 0);
    close_fd(&scene->directory);
    suspensions_forget_ended(scene->state);
    assert_int_equal(access(scene->files, F_OK), 0);
    assert_int_equal(suspended_root(scene, child), getpid());
    child_kill(&child);
    suspensions_forget_ended(scene->state);
    assert_int_equal(access(scene->files, F_OK), -1);
}

/* A worker was suspended alone and killed. Its parent can be saved before it reaps the worker. */
static void test_killed_members_are_not_suspended(void **state)
{
    struct scene *scene = *state;
    pid_t child = child_start(CHILD_DIES_WITH_PARENT, wait_for_signal, NULL);

    assert_true(child > 0);
    draft(scene, process_start_time(getpid()) + 1, child);
    assert_int_equal(suspension_begin(scene->directory, NULL), 0);
    assert_true(has_suspended_process(scene));
    assert_int_equal(kill(child, SIGKILL), 0);
    child_await_end(child);
    assert_false(has_suspended_process(scene));
    child_kill(&child);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_life, begin, end),
        cmocka_unit_test_setup_teardown(test_of_another_process, begin, end),
        cmocka_unit_test_setup_teardown(test_living_ones_stay, begin, end),
        cmocka_unit_test_setup_teardown(test_members_outlive_the_root, begin, end),
        cmocka_unit_test_setup_teardown(test_killed_members_are_not_suspended, begin, end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
