/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the namespaces and open files of the restored processes, as the kernel reports them. They
 * are complete and have not run yet. authority.h has the checks of their rights. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/proc/namespaces.h"
#include "base/proc/restricted-files.h"
#include "base/proc/terminals.h"
#include "host/files/ids.h"
#include "host/files/impersonation.h"
#include "host/workload/supervisor.h"
#include "operations/restore/container/target.h"

/* Every restored process must be in the target's namespaces, except for those that every restore
 * creates: pid, mount (by nsrestore) and, if the images contain System V objects, IPC. Time
 * namespaces may differ. */
int target_check_namespaces(const struct container_restore *restore, int process, pid_t pid,
                            struct error *error)
{
    static const enum namespace_kind shared[] = {NAMESPACE_NETWORK, NAMESPACE_USER, NAMESPACE_UTS,
                                                 NAMESPACE_CGROUP, NAMESPACE_IPC};
    static const enum namespace_kind own[] = {NAMESPACE_PID, NAMESPACE_MOUNT, NAMESPACE_IPC};
    const struct namespaces *target = &restore->target.namespaces;
    bool own_ipc = restore->common.saved->container.system_v;
    struct namespaces its, ours;
    int r = namespaces_read_at(process, &its, error);

    if (r == 0)
        r = namespaces_read(getpid(), &ours, error);
    for (size_t i = 0; r == 0 && i < sizeof shared / sizeof shared[0]; i++) {
        if (its.inode[shared[i]] != target->inode[shared[i]] &&
            !(own_ipc && shared[i] == NAMESPACE_IPC))
            r = error_set(error, "criu-images", EPERM,
                          "Restored process %d is not in the target's %s namespace", (int)pid,
                          namespace_name(shared[i]));
    }
    /* If the manifest announces System V objects but the images have none, the processes would stay
     * in the IPC namespace of CRIU, which is ours. */
    for (size_t i = 0; r == 0 && i < sizeof own / sizeof own[0]; i++) {
        if (its.inode[own[i]] == ours.inode[own[i]] && (own_ipc || own[i] != NAMESPACE_IPC))
            r = error_set(error, "criu-images", EPERM,
                          "Restored process %d is in the %s namespace of the restore itself",
                          (int)pid, namespace_name(own[i]));
    }
    return r;
}

static bool is_file_at(int directory, const char *path, const struct stat *st)
{
    struct stat its;

    return fstatat(directory, path, &its, AT_EMPTY_PATH) == 0 && its.st_dev == st->st_dev &&
           its.st_ino == st->st_ino;
}

/* Returns whether the target itself has the file open as a standard descriptor. Restored processes
 * get these instead of their own. */
static bool is_input_or_output(const struct authority *authority, const struct stat *st)
{
    static const char *const own[] = {"fd/0", "fd/1", "fd/2"};
    const struct supervisor_owner *owner = authority->owner;

    for (size_t i = 0; i < sizeof own / sizeof own[0]; i++) {
        if (is_file_at(authority->process, own[i], st))
            return true;
    }
    return owner && (is_file_at(owner->output, "", st) || is_file_at(owner->errors, "", st));
}

/* Returns whether access to a file has to be checked. */
static bool needs_permission(const struct stat *st)
{
    /* A file without a name was created by the process or with it. */
    if (S_ISREG(st->st_mode) || S_ISDIR(st->st_mode))
        return st->st_nlink > 0;
    /* Terminals are the target's own, or were created with the processes. */
    return S_ISBLK(st->st_mode) || (S_ISCHR(st->st_mode) && !device_is_terminal(st->st_rdev));
}

/* Asks the kernel whether the target's user may open a file in the way in which it is open. The
 * owner and the mode don't tell if the file has an access control list, or is on a server that maps
 * users. `name` is a link in /proc/<pid>/fd or map_files, whose mode shows how the file is open. */
static bool may_open_again(const struct authority *authority, int directory, const char *name)
{
    CLEANUP(impersonation_end) struct impersonation impersonation = IMPERSONATION_INIT;
    CLEANUP(close_fd) int file = openat(directory, name, O_PATH | O_CLOEXEC);
    struct stat link;
    int wanted;

    if (file < 0 || fstatat(directory, name, &link, AT_SYMLINK_NOFOLLOW) < 0 ||
        impersonate_creator(&authority->ids, &authority->credentials, &impersonation) < 0)
        return false;
    wanted = (link.st_mode & S_IRUSR ? R_OK : 0) | (link.st_mode & S_IWUSR ? W_OK : 0);
    return wanted && faccessat(file, "", wanted, AT_EMPTY_PATH | AT_EACCESS) == 0;
}

/* Returns whether the target's user may have the file open, by owner and mode only. `link` is its
 * entry in /proc. */
static bool may_have_open(const struct authority *authority, const struct stat *st,
                          const struct stat *link)
{
    mode_t rights = link->st_mode & S_IWUSR ? st->st_mode & (S_IWGRP | S_IWOTH) : st->st_mode;
    const struct credentials *own = &authority->credentials;
    uint32_t user = id_as_inside(&authority->ids.users, st->st_uid);
    uint32_t group = id_as_inside(&authority->ids.groups, st->st_gid);

    /* The owner could have opened it whatever its mode is now. */
    return !needs_permission(st) || user == own->users[0] ||
           (rights & (credentials_have_group(own, group) ? S_IRWXG : S_IRWXO)) ||
           is_input_or_output(authority, st);
}

static int refuse_file(int directory, const char *name, pid_t pid, struct error *error)
{
    char path[512];
    ssize_t length = readlinkat(directory, name, path, sizeof path - 1);

    path[length < 0 ? 0 : length] = 0;
    return error_set(error, "target-privileges", EACCES,
                     "Restored process %d has %s open, but the target's user may not open it",
                     (int)pid, path);
}

/* Checks all files in `list`, which is "fd" or "map_files". */
static int check_files_in(const struct authority *authority, int process, const char *list,
                          pid_t pid, struct error *error)
{
    int fd = openat(process, list, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(close_directory) DIR *directory = fd < 0 ? NULL : fdopendir(fd);
    const struct dirent *entry;

    if (!directory)
        return error_set(error, "process-unreadable", errno, "Can't read %s of restored process %d",
                         list, (int)pid);
    while ((entry = readdir(directory))) {
        struct stat st, link;

        if (entry->d_name[0] == '.' || fstatat(fd, entry->d_name, &st, 0) < 0 ||
            fstatat(fd, entry->d_name, &link, AT_SYMLINK_NOFOLLOW) < 0 ||
            may_have_open(authority, &st, &link) || may_open_again(authority, fd, entry->d_name))
            continue;
        return refuse_file(fd, entry->d_name, pid, error);
    }
    return 0;
}

static int check_kernel_files(int process, pid_t pid, struct error *error)
{
    int fd = openat(process, "fd", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(close_directory) DIR *directory = fd < 0 ? NULL : fdopendir(fd);
    const struct dirent *entry;

    while (directory && (entry = readdir(directory))) {
        char path[512];
        ssize_t length = readlinkat(fd, entry->d_name, path, sizeof path - 1);
        struct stat st;

        path[length < 0 ? 0 : length] = 0;
        /* A file that the runtime has masked is the device /dev/null. */
        if (proc_file_shows_kernel(path) &&
            (fstatat(fd, entry->d_name, &st, 0) < 0 || !S_ISCHR(st.st_mode)))
            return refuse_file(fd, entry->d_name, pid, error);
    }
    return directory ? 0
                     : error_set(error, "process-unreadable", errno,
                                 "Can't read fd of restored process %d", (int)pid);
}

int authority_check_open_files(const struct authority *authority, int process, pid_t pid,
                               struct error *error)
{
    int r = credentials_have(&authority->credentials, CAP_SYS_ADMIN)
                ? 0
                : check_kernel_files(process, pid, error);

    if (r < 0 || credentials_reach_all_files(&authority->credentials))
        return r;
    r = check_files_in(authority, process, "fd", pid, error);
    return r < 0 ? r : check_files_in(authority, process, "map_files", pid, error);
}
