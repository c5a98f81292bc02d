/* SPDX-License-Identifier: Apache-2.0 */
/* Restored processes join the target's control groups, so that they are accounted and limited like
 * the target (cgroups(7)). */
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "operations/restore/container/target.h"

/* Joins the control group in one line of /proc/<pid>/cgroup, such as "4:memory:/path". */
static int join_cgroup_of_line(char *line, const struct mount_table *mounts, struct error *error)
{
    CLEANUP(free_ptr) char *directory = cgroup_find_directory(mounts, line);
    CLEANUP(free_ptr) char *path = NULL;
    CLEANUP(close_fd) int fd = -1;

    /* A hierarchy that is not mounted here can't be joined, and has no limits. */
    if (!directory)
        return 0;
    path = text_format("%s/cgroup.procs", directory);
    fd = open(path, O_WRONLY | O_CLOEXEC);
    /* "0" stands for the process that writes it. */
    return fd >= 0 && write(fd, "0", 1) == 1
               ? 0
               : error_set(error, "cgroup-join", errno, "Can't join a control group by %s", path);
}

/* A restore from inside the target is already in its control groups. */
static bool is_in_cgroups_of(const struct container_view *target)
{
    CLEANUP(free_ptr) char *ours = NULL, *its = NULL;

    return file_read(AT_FDCWD, "/proc/self/cgroup", 1 << 20, &ours, NULL) == 0 &&
           file_read(target->process, "cgroup", 1 << 20, &its, NULL) == 0 && text_equal(ours, its);
}

/* If version 2 is mounted with `nsdelegate`, as systemd does, a process can't move to a group
 * outside of its cgroup namespace. Paths of such groups are also relative to that namespace. So
 * this enters the namespace of the host. After a failure, the attempt to join reports the error. */
static void leave_own_cgroup_namespace(void)
{
    CLEANUP(close_fd) int host = open("/proc/1/ns/cgroup", O_RDONLY | O_CLOEXEC);

    if (host >= 0)
        (void)setns(host, CLONE_NEWCGROUP);
}

int target_join_cgroups(const struct container_view *target, struct error *error)
{
    CLEANUP(free_ptr) char *text = NULL;
    CLEANUP(mount_table_done) struct mount_table mounts = MOUNT_TABLE_INIT;
    char *rest = NULL;
    int r;

    if (is_in_cgroups_of(target))
        return 0;
    leave_own_cgroup_namespace();
    r = file_read(target->process, "cgroup", 1 << 20, &text, NULL);
    if (r < 0)
        return error_set(error, "target-gone", r, "Can't read the target's control groups");
    r = mount_table_read(getpid(), &mounts, error);
    for (char *line = r == 0 ? strtok_r(text, "\n", &rest) : NULL; r == 0 && line;
         line = strtok_r(NULL, "\n", &rest))
        r = join_cgroup_of_line(line, &mounts, error);
    return r;
}
