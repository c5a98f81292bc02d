/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/nsrestore/target.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <linux/openat2.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"
#include "base/proc/mounts.h"

/* Opens all namespaces before it enters the first one: inside the target's mount namespace, their
 * files in /proc may be hidden. */
static int enter_target_namespaces(const struct plan *plan, struct error *error)
{
    int fds[16], r = 0;

    for (size_t i = 0; i < plan->namespace_count; i++) {
        CLEANUP(free_ptr) char *path = text_format("ns/%s", plan->namespaces[i]);

        fds[i] = openat(plan->process, path, O_RDONLY | O_CLOEXEC);
        if (fds[i] < 0)
            r = error_set(error, "target-gone", errno,
                          "Could not open the %s namespace of the target", plan->namespaces[i]);
    }
    for (size_t i = 0; i < plan->namespace_count; i++) {
        if (r == 0 && setns(fds[i], 0) < 0)
            r = error_set(error, "namespace-enter", errno,
                          "Could not enter the %s namespace of the target", plan->namespaces[i]);
        close_fd(&fds[i]);
    }
    return r;
}

/* The target's files already include files from the snapshot. A hostile snapshot could contain a
 * symbolic link that leads the mount to another directory, so links are refused. */
static int open_mount_point(const char *path)
{
    struct open_how how = {.flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_NO_SYMLINKS};

    return (int)syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof how);
}

static int attach_mount(int mount, const char *path)
{
    /* The mount point is a descriptor as well, so it can't be replaced by a link after it was
     * checked. */
    CLEANUP(close_fd) int point = open_mount_point(path);

    return point < 0 || syscall(SYS_move_mount, mount, "", point, "",
                                MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH) < 0
               ? -errno
               : 0;
}

/* Copies a mount with all mounts below it. The copy is attached nowhere yet. */
static int copy_mount(const char *path, int *ret_copy)
{
    CLEANUP(close_fd) int point = open_mount_point(path);

    if (point < 0)
        return -errno;
    *ret_copy = (int)syscall(SYS_open_tree, point, "",
                             AT_EMPTY_PATH | AT_RECURSIVE | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
    return *ret_copy < 0 ? -errno : 0;
}

static bool is_on_directory(const struct mount *mount, const struct mount *parent, const char *path)
{
    return parent && mount->parent == parent->id && text_starts_with(mount->point, path) &&
           mount->point[strlen(path)] == '/';
}

/* Attaches a new file system. It covers other mounts of the target, such as a volume in a tmpfs, so
 * these are copied first and attached again on top of it. */
static int attach_below_others(const struct plan_mount *new, const struct mount_table *table)
{
    const struct mount *covered = mount_table_find_path(table, new->point);
    CLEANUP(free_ptr) int *copies = allocate((table->count + 1) * sizeof *copies);
    size_t count = 0;
    int r = 0;

    for (; r == 0 && count < table->count; count++) {
        const struct mount *mount = &table->mounts[count];

        copies[count] = -1;
        if (is_on_directory(mount, covered, new->point))
            r = copy_mount(mount->point, &copies[count]);
    }
    if (r == 0)
        r = attach_mount(new->fd, new->point);
    for (size_t i = 0; i < count; i++) {
        if (r == 0 && copies[i] >= 0) {
            r = attach_mount(copies[i], table->mounts[i].point);
            /* The source had no such mount, so its processes don't use it. */
            r = r == -ENOENT ? 0 : r;
        }
        close_fd(&copies[i]);
    }
    return r;
}

/* These file systems were created outside, where the rights for that exist, and are not attached
 * anywhere yet. */
static int attach_mounts(const struct plan *plan, int proc, struct error *error)
{
    for (size_t i = 0; i < plan->mount_count; i++) {
        CLEANUP(mount_table_done) struct mount_table table = MOUNT_TABLE_INIT;
        CLEANUP(close_fd) int self = openat(proc, "self", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        int r = mount_table_read_at(self, &table, error);

        if (r < 0)
            return r;
        r = attach_below_others(&plan->mounts[i], &table);
        if (r < 0)
            return error_set(error, "mount-attach", r, "Could not mount a file system on %s",
                             plan->mounts[i].point);
    }
    return 0;
}

/* Copies the mount namespace of the target. */
static int make_mount_namespace(struct target *target, struct error *error)
{
    struct stat st;

    /* MS_SLAVE: volumes that are mounted in the target later appear here as well, but mounts for
     * the restored processes do not appear in the target. */
    if (unshare(CLONE_NEWNS) < 0 || mount("none", "/", NULL, MS_REC | MS_SLAVE, NULL) < 0)
        return error_set(error, "namespace-enter", errno, "Could not create a mount namespace");
    target->mounts = openat(target->proc, "self/ns/mnt", O_RDONLY | O_CLOEXEC);
    if (target->mounts < 0 || fstat(target->mounts, &st) < 0)
        return error_set(error, "namespace-enter", errno, "Could not open the new mount namespace");
    target->mount_inode = (uint64_t)st.st_ino;
    return 0;
}

int target_enter(const struct plan *plan, struct target *target, struct error *error)
{
    int r;

    /* These must be opened first. After the target's mount namespace is entered, the same paths
     * lead to files of the target. */
    target->proc = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    target->host_mounts = open("/proc/self/ns/mnt", O_RDONLY | O_CLOEXEC);
    if (target->proc < 0 || target->host_mounts < 0)
        return error_set(error, "system", errno, "Could not open /proc");
    r = enter_target_namespaces(plan, error);
    if (r == 0)
        r = make_mount_namespace(target, error);
    /* Before any mount is added: the covers must be those of the target alone. */
    if (r == 0)
        r = target_find_covers(target, error);
    if (r == 0)
        r = attach_mounts(plan, target->proc, error);
    return r;
}

/* Restored processes may have left their session, process group and parent. All of them are still
 * in this mount namespace, which was created for them. */
unsigned target_end_all(const struct target *target, pid_t spared)
{
    return target->mounts < 0 ? 0 : mount_namespace_kill(target->proc, target->mount_inode, spared);
}
