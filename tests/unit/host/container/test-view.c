/* SPDX-License-Identifier: Apache-2.0 */
/* Tests how the mounts of a container are classified if we don't see the mounts of the process that
 * started it, as in an agent that runs in a container. */
#include <errno.h>
#include <sched.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "host/container/view.h"

#define POINT_COUNT 6

struct scene {
    char *directory;
    char *outside;        /* where the volume is mounted on the host */
    char *volume, *extra; /* in the container: the volume, and a tmpfs of its own */
    /* An emptyDir in memory: its directory and itself on the host, and in the container. */
    char *kubelet, *empty, *cache;
};

static void set_up_scene(struct scene *scene)
{
    char *const *const points[POINT_COUNT] = {&scene->outside, &scene->volume, &scene->extra,
                                              &scene->kubelet, &scene->empty,  &scene->cache};

    scene->directory = text_copy("/tmp/test-view-XXXXXX");
    assert_non_null(mkdtemp(scene->directory));
    scene->outside = text_format("%s/outside", scene->directory);
    scene->volume = text_format("%s/volume", scene->directory);
    scene->extra = text_format("%s/extra", scene->directory);
    scene->kubelet = text_format("%s/kubernetes.io~empty-dir", scene->directory);
    scene->empty = text_format("%s/cache", scene->kubelet);
    scene->cache = text_format("%s/cache", scene->directory);
    for (size_t i = 0; i < POINT_COUNT; i++)
        assert_int_equal(mkdir(*points[i], 0755), 0);
}

static void tear_down_scene(struct scene *scene)
{
    char *const points[POINT_COUNT] = {scene->outside, scene->volume,  scene->extra,
                                       scene->empty,   scene->kubelet, scene->cache};

    for (size_t i = 0; i < POINT_COUNT; i++) {
        assert_int_equal(rmdir(points[i]), 0);
        free(points[i]);
    }
    assert_int_equal(rmdir(scene->directory), 0);
    free(scene->directory);
}

static _Noreturn void run_container(const struct scene *scene, int mounted)
{
    if (unshare(CLONE_NEWNS) < 0 || mount(scene->outside, scene->volume, NULL, MS_BIND, NULL) < 0 ||
        mount(scene->empty, scene->cache, NULL, MS_BIND, NULL) < 0 ||
        mount("tmpfs", scene->extra, "tmpfs", 0, NULL) < 0 || write(mounted, "", 1) != 1)
        _exit(1);
    for (;;)
        (void)pause();
}

/* Starts a process that has a volume mounted, and a container below it. Once the container has its
 * mounts, the process writes the pid of the container to `ready`. */
static pid_t start_engine(const struct scene *scene, int ready)
{
    pid_t engine = fork(), first;
    int mounted[2];
    char byte;

    if (engine != 0)
        return engine;
    if (unshare(CLONE_NEWNS) < 0 || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0 ||
        mount("tmpfs", scene->outside, "tmpfs", 0, NULL) < 0 ||
        mount("tmpfs", scene->empty, "tmpfs", 0, NULL) < 0 || unshare(CLONE_NEWPID) < 0 ||
        pipe(mounted) < 0)
        _exit(1);
    first = fork();
    if (first == 0)
        run_container(scene, mounted[1]);
    close(mounted[1]);
    if (first < 0 || read(mounted[0], &byte, 1) != 1 ||
        write(ready, &first, sizeof first) != sizeof first)
        _exit(1);
    (void)waitpid(first, NULL, 0);
    _exit(0);
}

static enum mount_role role_of(const struct container_view *view, const char *point)
{
    for (size_t i = 0; i < view->mounts.count; i++) {
        if (text_equal(view->mounts.mounts[i].point, point))
            return view->roles[i];
    }
    fail_msg("%s is not mounted", point);
    return MOUNT_ROOT;
}

static bool is_empty_dir(const struct container_view *view, const char *point)
{
    return mount_table_find_path(&view->mounts, point)->empty_dir;
}

static void volume_of_the_host_is_no_memory(void **state)
{
    struct container_view view = CONTAINER_VIEW_INIT;
    struct error error = ERROR_INIT;
    struct scene scene;
    int ready[2];
    pid_t engine, first;

    (void)state;
    if (geteuid() != 0) {
        print_message("needs root\n");
        skip();
    }
    set_up_scene(&scene);
    assert_int_equal(pipe(ready), 0);
    engine = start_engine(&scene, ready[1]);
    assert_true(engine > 0);
    close(ready[1]);
    assert_int_equal(read(ready[0], &first, sizeof first), sizeof first);

    assert_int_equal(container_view_read(first, &view, &error), 0);
    assert_int_equal(role_of(&view, scene.volume), MOUNT_VOLUME);
    assert_int_equal(role_of(&view, scene.extra), MOUNT_MEMORY);
    assert_int_equal(role_of(&view, scene.cache), MOUNT_VOLUME);
    assert_true(is_empty_dir(&view, scene.cache));
    assert_false(is_empty_dir(&view, scene.volume));
    assert_false(is_empty_dir(&view, scene.extra));
    container_view_done(&view);

    (void)kill(first, SIGKILL);
    assert_int_equal(waitpid(engine, NULL, 0), engine);
    close(ready[0]);
    tear_down_scene(&scene);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(volume_of_the_host_is_no_memory)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
