/* SPDX-License-Identifier: Apache-2.0 */
/*
 * It leaves the memory to the driver as "staged" does, but keeps files of its own in the snapshot,
 * "second-PID", without which nothing is loaded. What it has to remember from one step to the next
 * is in its leaf: at a release it leaves "released-PID" where it has saved to.
 */
#include "second-path.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/gpu/driver/device-path.h"

enum { PIDS_MAX = 16 };

static pid_t pids[PIDS_MAX];
static size_t pid_count;
static int saved_to = -1;

static int second_inspect(const struct cuda_driver *driver, pid_t pid, pid_t *ret_thread,
                          struct error *error)
{
    for (size_t i = 0; i < pid_count; i++) {
        if (pids[i] == pid)
            return device_path_staged.inspect(driver, pid, ret_thread, error);
    }
    return -ENODATA;
}

static int second_quiesce(const struct device_group *group, unsigned timeout_msec,
                          struct error *error)
{
    return device_path_staged.quiesce(group, timeout_msec, error);
}

static int note(int directory, const char *what, pid_t pid, struct error *error)
{
    CLEANUP(free_ptr) char *name = text_format("%s-%d", what, (int)pid);
    CLEANUP(close_fd)
    int fd = openat(directory, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

    return fd < 0 ? error_set(error, "snapshot-write", errno, "Can't make %s", name) : 0;
}

static int second_save(const struct device_group *group, int sink, struct error *error)
{
    int r = 0;

    for (size_t i = 0; i < group->count && r == 0; i++)
        r = note(sink, "second", group->processes[i].pid, error);
    if (r < 0)
        return r;
    close_fd(&saved_to);
    saved_to = fd_duplicate(sink, 3);
    return device_path_staged.save(group, sink, error);
}

static int second_release(const struct device_group *group, struct error *error)
{
    int r = 0;

    for (size_t i = 0; i < group->count && r == 0; i++)
        r = note(saved_to, "released", group->processes[i].pid, error);
    return r;
}

static int second_load(const struct device_group *group, int source,
                       const struct cuda_device_map *map, struct error *error)
{
    for (size_t i = 0; i < group->count; i++) {
        CLEANUP(free_ptr) char *name = text_format("second-%d", (int)group->processes[i].pid);

        if (faccessat(source, name, F_OK, 0) < 0)
            return error_set(error, "snapshot-read", errno, "Can't find %s", name);
    }
    return device_path_staged.load(group, source, map, error);
}

static int second_resume(const struct device_group *group, struct error *error)
{
    return device_path_staged.resume(group, error);
}

static int second_abort(const struct device_group *group, struct error *error)
{
    return device_path_staged.abort(group, error);
}

static const struct device_path_ops second = {
    .name = "second",
    .inspect = second_inspect,
    .quiesce = second_quiesce,
    .save = second_save,
    .release = second_release,
    .load = second_load,
    .resume = second_resume,
    .abort = second_abort,
};

void second_path_take(pid_t pid)
{
    static const struct device_path_ops *const paths[] = {&device_path_staged, &second, NULL};

    device_paths_set(paths);
    if (pid_count < PIDS_MAX)
        pids[pid_count++] = pid;
}
