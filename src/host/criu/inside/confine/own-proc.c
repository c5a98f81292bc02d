/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/confine/own-proc.h"

#include <fcntl.h>
#include <linux/mount.h>
#include <linux/openat2.h>
#include <stddef.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/inside.h"

static int own_proc = -1; /* detached; -1: /proc itself is used */

int own_proc_make(void)
{
    int context = (int)syscall(SYS_fsopen, "proc", FSOPEN_CLOEXEC);
    int mounted = -1;

    /* fsopen(2) and fsmount(2) create a mount that is attached nowhere. So processes of the
     * container have no path by which they could cover it. */
    if (context >= 0 && syscall(SYS_fsconfig, context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) == 0)
        mounted = (int)syscall(SYS_fsmount, context, FSMOUNT_CLOEXEC,
                               MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC);
    if (context >= 0)
        (void)close(context);
    return mounted;
}

void own_proc_mount(int proc)
{
    /* A symbolic link at this path would lead the mount elsewhere, and CRIU would continue to use
     * the container's /proc. */
    struct open_how how = {.flags = O_PATH | O_DIRECTORY | O_CLOEXEC,
                           .resolve = RESOLVE_NO_SYMLINKS};
    int point = (int)syscall(SYS_openat2, AT_FDCWD, "/proc", &how, sizeof how);

    if (proc < 0 || point < 0 ||
        syscall(SYS_move_mount, proc, "", point, "",
                MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH) < 0)
        _exit(INSIDE_FAILED);
    (void)close(proc);
    (void)close(point);
}

void own_proc_use(int proc)
{
    own_proc = fd_move_up(proc);
    if (own_proc < 0)
        _exit(INSIDE_FAILED);
}

bool own_proc_resolve(int *directory, const char **path)
{
    const char *name = *path;

    if (own_proc < 0 || strncmp(name, "/proc", strlen("/proc")) != 0)
        return false;
    name += strlen("/proc");
    name += strspn(name, "/");
    *directory = own_proc;
    *path = *name ? name : ".";
    return true;
}
