/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Mounts /proc for the restored processes. They have their own pid namespace, and /proc shows only
 * the processes of the namespace for which it was mounted.
 *
 * Container runtimes hide some files of /proc (such as kcore) and make others read-only, by mounts
 * over them. A new /proc does not have these mounts, and a restored process could use it to change
 * settings of the host. So the mounts are copied from the /proc of the target ("covers").
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <sched.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/mount.h"
#include "base/basic/text.h"
#include "base/proc/mounts.h"
#include "programs/nsrestore/target.h"

enum { COVERS_MAXIMUM = 256 };

/* A mount below /proc that hides or protects a file. */
struct cover {
    const char *point; /* borrowed from the table */
    int mount; /* a copy of the mount, attached nowhere; -1: a part of /proc, mounted over itself
                  to change its attributes */
    uint64_t attributes;
};

struct target_covers {
    struct mount_table table;
    struct cover list[COVERS_MAXIMUM];
    size_t count;
};

/* Whether the mount is a part of /proc, mounted over itself. Below another file system it is
 * something else: NVIDIA's runtime mounts a tmpfs on /proc/driver/nvidia, and in it the host's
 * directories of the container's GPUs. */
static bool is_part_of_proc(const struct mount_table *table, const struct mount *mount)
{
    const struct mount *parent = mount_table_find(table, mount->parent);

    return text_equal(mount->type, "proc") && parent && text_equal(parent->type, "proc");
}

static int find_covers(struct target_covers *covers)
{
    const struct mount_table *table = &covers->table;

    for (size_t i = 0; i < table->count; i++) {
        const struct mount *mount = &table->mounts[i];
        struct cover *cover = &covers->list[covers->count];

        if (!text_starts_with(mount->point, "/proc/"))
            continue;
        if (covers->count == COVERS_MAXIMUM)
            return -E2BIG; /* without all covers, hidden files would be visible */
        *cover = (struct cover){
            .point = mount->point, .mount = -1, .attributes = mount_attributes(mount->options)};
        covers->count++;
        if (is_part_of_proc(table, mount))
            continue;
        cover->mount = (int)syscall(SYS_open_tree, AT_FDCWD, mount->point,
                                    OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_NO_AUTOMOUNT);
        if (cover->mount < 0)
            return -errno;
    }
    return 0;
}

/* The options are those of the target, such as "hidepid=2", which some runtimes use. */
int proc_make(const struct mount *like)
{
    return mount_make_like("proc", like ? like->super_options : NULL,
                           like ? mount_attributes(like->options) : 0);
}

/* Hides or protects a file of the new /proc like in the target. It is no error if the file does not
 * exist there. */
static int apply_cover(const struct cover *cover)
{
    CLEANUP(close_fd)
    int part = cover->mount >= 0
                   ? cover->mount
                   : (int)syscall(SYS_open_tree, AT_FDCWD, cover->point,
                                  OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_NO_AUTOMOUNT);
    int r;

    if (part < 0)
        return errno == ENOENT ? 0 : -errno;
    r = mount_add_attributes(part, cover->attributes, -1, 0);
    if (r < 0)
        return r;
    if (syscall(SYS_move_mount, part, "", AT_FDCWD, cover->point, MOVE_MOUNT_F_EMPTY_PATH) < 0)
        return errno == ENOENT ? 0 : -errno;
    return 0;
}

static const struct mount *find_proc(const struct mount_table *table)
{
    /* Of several mounts at /proc, the last one in the table covers the others. */
    const struct mount *found = NULL;

    for (size_t i = 0; i < table->count; i++) {
        if (text_equal(table->mounts[i].point, "/proc"))
            found = &table->mounts[i];
    }
    return found;
}

int target_find_covers(struct target *target, struct error *error)
{
    CLEANUP(close_fd)
    int self = openat(target->proc, "self", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int r;

    if (self < 0)
        return error_set(error, "system", errno, "Could not open the host's /proc/self");
    target->covers =
        allocate(sizeof *target->covers); /* never freed: needed until the program ends */
    r = mount_table_read_at(self, &target->covers->table, error);
    if (r < 0)
        return r;
    r = find_covers(target->covers);
    return r == 0 ? 0
                  : error_set(error, "mount-proc", r,
                              "Could not copy the mounts that hide parts of /proc");
}

/* For the child processes below. */
struct proc_request {
    int pid_namespace;
    const struct target_covers *covers;
    bool replaces, settings;
};

static bool is_below_proc_sys(const struct cover *cover)
{
    return text_equal(cover->point, "/proc/sys") || text_starts_with(cover->point, "/proc/sys/");
}

/* Applies either the covers at and below /proc/sys, or all others. */
static int apply_covers(const struct target_covers *covers, bool below_proc_sys)
{
    int r = 0;

    for (size_t i = 0; r == 0 && i < covers->count; i++) {
        if (is_below_proc_sys(&covers->list[i]) == below_proc_sys)
            r = apply_cover(&covers->list[i]);
    }
    return r;
}

/* Runs in the new pid namespace: a /proc shows the namespace of the process that mounts it. */
static int mount_as_member(void *context)
{
    const struct proc_request *request = context;
    const struct target_covers *covers = request->covers;
    CLEANUP(close_fd) int proc = proc_make(find_proc(&covers->table));
    int r;

    if (proc < 0)
        return proc;
    if ((request->replaces && umount2("/proc", MNT_DETACH | UMOUNT_NOFOLLOW) < 0) ||
        syscall(SYS_move_mount, proc, "", AT_FDCWD, "/proc", MOVE_MOUNT_F_EMPTY_PATH) < 0)
        return -errno;
    r = apply_covers(covers, false);
    /* CRIU may have to write limits of the new namespaces to /proc/sys. Then it is protected later
     * (target_protect_settings()). */
    return r < 0 || request->settings ? r : apply_covers(covers, true);
}

static int enter_and_mount(void *context)
{
    const struct proc_request *request = context;

    if (setns(request->pid_namespace, CLONE_NEWPID) < 0)
        return -errno;
    /* setns(2) changes the pid namespace only for future children of the caller. So a child of this
     * process is the first one that runs inside. */
    return child_run(0, mount_as_member, context);
}

int target_mount_proc(const struct target *target, pid_t first, bool replaces, bool settings,
                      struct error *error)
{
    CLEANUP(free_ptr) char *path = text_format("%d/ns/pid", (int)first);
    CLEANUP(close_fd) int pid_namespace = openat(target->proc, path, O_RDONLY | O_CLOEXEC);
    struct proc_request request = {.pid_namespace = pid_namespace,
                                   .covers = target->covers,
                                   .replaces = replaces,
                                   .settings = settings};
    int r;

    if (pid_namespace < 0)
        return error_set(error, "process-gone", errno, "There is no process %d", (int)first);
    r = child_run(0, enter_and_mount, &request);
    return r == 0 ? 0
                  : error_set(error, r == -EAGAIN ? "limit-tasks" : "mount-proc", r,
                              "Could not mount /proc in the target");
}

int target_protect_settings(const struct target *target, struct error *error)
{
    int r = apply_covers(target->covers, true);

    return r == 0 ? 0
                  : error_set(error, "mount-proc", r, "Could not protect /proc/sys in the target");
}
