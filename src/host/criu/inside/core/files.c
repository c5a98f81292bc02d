/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The functions of the C library by which CRIU works with files. Each is replaced, because a path
 * may mean something else in a container than CRIU expects, and because the images decide which
 * files CRIU opens for the processes that it restores (rights.h, names.h).
 */

/* With it the C library's headers define some of these functions themselves, inline. */
#undef _FORTIFY_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "host/criu/inside/confine/names.h"
#include "host/criu/inside/confine/own-proc.h"
#include "host/criu/inside/confine/rights.h"
#include "host/criu/inside/core/bulk.h"
#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/hooks.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/kernel-cache.h"
#include "host/criu/inside/core/mount-lines.h"
#include "host/criu/inside/core/plugins.h"
#include "host/criu/inside/memory/forked-devices.h"
#include "host/criu/inside/memory/pagemap.h"
#include "host/criu/inside/quirks/fifos.h"
#include "host/criu/inside/quirks/protection.h"
#include "host/criu/inside/quirks/terminals.h"

/* Files of /proc/<pid> that CRIU gets a changed copy of. It opens them relative to that directory.
 * A longer path is a file of a process that it restores. */
static int reopen_changed(int directory, const char *path, int fd)
{
    if (strcmp(path, "mountinfo") == 0)
        return mount_lines_reopen(fd);
    if (strcmp(path, "smaps") == 0)
        return protection_save_mappings(directory, forked_devices_reopen(directory, fd));
    return fd;
}

static bool is_in_proc(int directory)
{
    struct statfs64 status;

    return syscall(SYS_fstatfs, directory, &status) == 0 && status.f_type == PROC_SUPER_MAGIC;
}

/* Files that belong to the kernel are opened as root. Links in /proc lead to files of processes:
 * those are opened with the rights of the target. */
static int open_in_proc(int directory, const char *path, int flags, mode_t mode)
{
    int fd = rights_open(names_open, RIGHTS_KERNEL, directory, path, flags, mode);

    return fd < 0 && errno == ELOOP
               ? rights_open(raw_open, RIGHTS_LINK, directory, path, flags, mode)
               : fd;
}

/* A program may have a file of its own open that its mode no longer lets it open, as git(1) has a
 * new pack. The owner may change the mode, so this needs no other rights than the target's. */
static int open_as_owner(int directory, const char *path, int flags, mode_t mode)
{
    int fd = names_open(directory, path, flags, mode), file, saved;
    char link[32];
    struct stat st;

    if (fd >= 0 || errno != EACCES)
        return fd;
    file = names_open(directory, path, O_PATH | O_CLOEXEC | (flags & O_NOFOLLOW), 0);
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    saved = EACCES;
    if (file >= 0 && fstat(file, &st) == 0 && S_ISREG(st.st_mode) &&
        st.st_uid == (uid_t)syscall(SYS_setfsuid, -1) &&
        syscall(SYS_fchmodat, AT_FDCWD, link, st.st_mode | S_IRUSR | S_IWUSR) == 0) {
        fd = names_open(directory, path, flags, mode);
        saved = errno;
        (void)syscall(SYS_fchmodat, AT_FDCWD, link, st.st_mode);
    }
    if (file >= 0)
        (void)close(file);
    errno = saved;
    return fd;
}

static int open_with_rights(int directory, const char *path, int flags, mode_t mode)
{
    return rights_open(open_as_owner, RIGHTS_FILE, directory, path, flags, mode);
}

/* Opens what CRIU means by a path: in this order a file of its own /proc, its cache, a file in a
 * /proc directory that it has open, pages that are shared, and any other file. */
static int open_for_criu(int directory, const char *path, int flags, mode_t mode)
{
    int fd;

    if (own_proc_resolve(&directory, &path))
        return raw_open(directory, path, flags, mode);
    if (kernel_cache_has(path))
        return kernel_cache_open(path, flags, mode);
    if (directory != AT_FDCWD && forked_devices_hide(directory, path)) {
        errno = ENOENT;
        return -1;
    }
    if (directory != AT_FDCWD && is_in_proc(directory))
        fd = open_in_proc(directory, path, flags, mode);
    else if (bulk_is_shared(directory, path, flags))
        fd = rights_open(bulk_open_shared, RIGHTS_FILE, directory, path, flags, mode);
    else
        fd = fifos_open(open_with_rights, directory, path, flags, mode);
    return fd < 0 ? fd : reopen_changed(directory, path, fd);
}

static mode_t read_mode(int flags, va_list arguments)
{
    return names_has_mode(flags) ? va_arg(arguments, mode_t) : 0;
}

EXPORTED int open64(const char *path, int flags, ...)
{
    va_list arguments;
    mode_t mode;

    va_start(arguments, flags);
    mode = read_mode(flags, arguments);
    va_end(arguments);
    return open_for_criu(AT_FDCWD, path, flags, mode);
}

EXPORTED int openat64(int directory, const char *path, int flags, ...)
{
    va_list arguments;
    mode_t mode;

    va_start(arguments, flags);
    mode = read_mode(flags, arguments);
    va_end(arguments);
    if (!hook_fire(HOOK_OPEN))
        return raw_open(directory, path, flags, mode);
    if (bulk_has(path, flags))
        return bulk_make(path, flags);
    return open_for_criu(directory, path, flags, mode);
}

EXPORTED DIR *opendir(const char *path)
{
    const char *plugins = getenv("CRIU_LIBS_DIR");
    int fd = open_for_criu(AT_FDCWD, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0);

    /* After CRIU has listed the directory of its plugins, it compares them with those that the
     * images ask for. So this is the moment to name one more. */
    if (plugins && strcmp(path, plugins) == 0)
        plugins_provide_memory();
    return fd < 0 ? NULL : fdopendir(fd);
}

/* CRIU only reads by this function. */
EXPORTED FILE *fopen64(const char *restrict path, const char *restrict mode)
{
    int fd =
        open_for_criu(AT_FDCWD, path, *mode == 'r' ? O_RDONLY : O_WRONLY | O_CREAT | O_TRUNC, 0600);

    return fd < 0 ? NULL : fdopen(fd, mode);
}

EXPORTED ssize_t readlink(const char *restrict path, char *restrict ret, size_t size)
{
    int directory = AT_FDCWD;
    const char *name = path;
    ssize_t n;

    (void)own_proc_resolve(&directory, &name);
    n = syscall(SYS_readlinkat, directory, name, ret, size);
    /* CRIU 4.2 replaces the byte behind "/proc/PID" by a slash, even if that is the terminating
     * zero. With a second one, the name still leads to this directory. */
    if (n >= 0 && (size_t)n + 1 < size)
        ret[n + 1] = 0;
    return n;
}

EXPORTED int access(const char *path, int mode)
{
    int directory = AT_FDCWD;

    (void)own_proc_resolve(&directory, &path);
    if (syscall(SYS_faccessat, directory, path, mode) == 0)
        return 0;
    /* That call checks the real user, root, who may lack the rights of the target's user. */
    return errno == EACCES ? (int)syscall(SYS_faccessat2, directory, path, mode, AT_EACCESS) : -1;
}

EXPORTED ssize_t read(int fd, void *data, size_t size)
{
    ssize_t n;

    return terminals_replace_read(fd, data, size, &n) ? n : syscall(SYS_read, fd, data, size);
}

EXPORTED ssize_t write(int fd, const void *data, size_t size)
{
    ssize_t n;

    return terminals_replace_write(fd, data, size, &n) ? n : rights_write(fd, data, size);
}

EXPORTED uid_t geteuid(void)
{
    return rights_shown_user();
}

/* On 64-bit machines struct stat and struct stat64 are the same. */
EXPORTED int fstatat64(int directory, const char *restrict path, struct stat64 *restrict ret,
                       int flags)
{
    int r = rights_stat(directory, path, (struct stat *)ret, flags);

    if (r == 0)
        names_show_owner((struct stat *)ret);
    return r;
}

EXPORTED int fchdir(int directory)
{
    return rights_enter(directory);
}

EXPORTED int chdir(const char *path)
{
    int directory = AT_FDCWD, fd, r;

    if (!own_proc_resolve(&directory, &path))
        return rights_change_directory(path);
    fd = raw_open(directory, path, O_PATH | O_DIRECTORY | O_CLOEXEC, 0);
    r = fd < 0 ? -1 : (int)syscall(SYS_fchdir, fd);
    if (fd >= 0)
        (void)close(fd);
    return r;
}

EXPORTED int chroot(const char *path)
{
    struct stat new, now;

    /* CRIU changes the root directory of every process, even to the one that the process has
     * already. It may lack the capability for that (rights.h), so a change to the same directory
     * succeeds here. */
    if (stat(path, &new) == 0 && stat("/", &now) == 0 &&
        new.st_dev == now.st_dev &&new.st_ino == now.st_ino)
        return 0;
    return (int)syscall(SYS_chroot, path);
}

EXPORTED int ioctl(int fd, unsigned long request, ...)
{
    va_list arguments;
    void *argument;

    va_start(arguments, request);
    argument = va_arg(arguments, void *);
    va_end(arguments);
    if (request == TIOCSCTTY)
        return rights_take_terminal(fd, (uintptr_t)argument);
    return pagemap_is_scan(request) ? pagemap_scan(fd, argument)
                                    : (int)syscall(SYS_ioctl, fd, request, argument);
}

EXPORTED ssize_t pread64(int fd, void *data, size_t size, off64_t offset)
{
    ssize_t n = syscall(SYS_pread64, fd, data, size, offset);

    if (n > 0)
        pagemap_after_read(fd, data, (size_t)n, offset);
    return n;
}

EXPORTED off64_t lseek64(int fd, off64_t offset, int whence)
{
    return pagemap_seek(fd, offset, whence);
}

/* CRIU keeps its cache only where it is on a tmpfs (kernel-cache.h). */
EXPORTED int fstatfs64(int fd, struct statfs64 *ret)
{
    int r = (int)syscall(SYS_fstatfs, fd, ret);

    if (r == 0 && kernel_cache_is_new_file(fd))
        ret->f_type = TMPFS_MAGIC;
    return r;
}

EXPORTED int rename(const char *from, const char *to)
{
    return kernel_cache_has(from) && kernel_cache_has(to) ? kernel_cache_rename(from, to)
                                                          : names_rename(from, to);
}

EXPORTED int unlink(const char *path)
{
    return kernel_cache_has(path) ? kernel_cache_unlink(path) : names_unlink(AT_FDCWD, path, 0);
}
