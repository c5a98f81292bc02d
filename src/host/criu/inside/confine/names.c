/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/confine/names.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/netlink.h>
#include <linux/openat2.h>
#include <linux/sockios.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#include "host/criu/inside/confine/rights.h"
#include "host/criu/inside/confine/transport.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/quirks/freebind.h"

enum { PATH_SIZE = 4096 };

/* Whether names_begin() was called. */
static bool guarded;

/* The file or socket that CRIU has created last. */
static struct {
    dev_t device;
    ino_t inode;
    bool has_other_owner; /* CRIU believes that it belongs to `user` and `group` */
    uid_t user;
    gid_t group;
} last_made;

static void remember_made(int fd)
{
    struct stat st;

    if (syscall(SYS_fstat, fd, &st) == 0) {
        last_made.device = st.st_dev;
        last_made.inode = st.st_ino;
        last_made.has_other_owner = false;
    }
}

void names_begin(void)
{
    guarded = true;
}

/* O_TMPFILE includes the bit of O_DIRECTORY. */
bool names_has_mode(int flags)
{
    return flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE;
}

static const char *skip_digits(const char *text)
{
    return text + strspn(text, "0123456789");
}

bool names_is_own_link(const char *path)
{
    const char *rest;

    if (strncmp(path, "/proc/", 6) != 0)
        return false;
    path += 6;
    rest = strncmp(path, "self", 4) == 0 ? path + 4 : skip_digits(path);
    if (rest == path || strncmp(rest, "/fd/", 4) != 0)
        return false;
    path = rest + 4;
    rest = skip_digits(path);
    return rest != path && *rest == 0;
}

/* The kernel has shown the names of open files without any link in them. Names in the system's own
 * directories are CRIU's, and may contain links. */
static uint64_t allowed_links(const char *path)
{
    static const char *const own[] = {"proc/", "dev/", "sys/"};

    path += strspn(path, "/");
    for (size_t i = 0; i < sizeof own / sizeof own[0]; i++) {
        if (strncmp(path, own[i], strlen(own[i])) == 0)
            return RESOLVE_NO_MAGICLINKS;
    }
    return RESOLVE_NO_MAGICLINKS | RESOLVE_NO_SYMLINKS;
}

static int open_resolved(int directory, const char *path, int flags, mode_t mode, uint64_t resolve)
{
    const int of_path = O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
    /* openat(2) ignores flags that don't go with O_PATH, and openat2(2) refuses them. So they are
     * removed. */
    struct open_how how = {.flags = (uint64_t)(flags & O_PATH ? flags & of_path : flags),
                           .mode = names_has_mode(flags) ? mode & 07777 : 0,
                           .resolve = resolve};

    return (int)syscall(SYS_openat2, directory, path, &how, sizeof how);
}

static int open_at_once(int directory, const char *path, int flags, mode_t mode, uint64_t resolve)
{
    int fd, now;

    if (flags & (O_PATH | O_NONBLOCK))
        return open_resolved(directory, path, flags, mode, resolve);
    /* Opening a FIFO waits for a process at the other end. If another process has put a FIFO in the
     * place of a file, CRIU would wait for ever. For the FIFOs of the images CRIU has the other end
     * open itself. */
    fd = open_resolved(directory, path, flags | O_NONBLOCK, mode, resolve);
    /* Another process has a lease (fcntl(2)): wait until it gives it up. */
    if (fd < 0 && errno == EWOULDBLOCK)
        return open_resolved(directory, path, flags, mode, resolve);
    now = fd < 0 ? -1 : fcntl(fd, F_GETFL);
    if (now >= 0)
        (void)fcntl(fd, F_SETFL, now & ~O_NONBLOCK);
    return fd;
}

int names_open(int directory, const char *path, int flags, mode_t mode)
{
    int fd;

    if (!guarded || names_is_own_link(path))
        return (int)syscall(SYS_openat, directory, path, flags, mode);
    fd = open_at_once(directory, path, flags, mode, allowed_links(path));
    if (fd >= 0 && flags & O_CREAT && flags & O_EXCL)
        remember_made(fd);
    return fd;
}

/* The directory that contains a file, and the last part of the file's name. */
struct parent_directory {
    int directory, opened; /* `opened`: to be closed; -1: nothing */
    const char *name;
};

static void parent_done(struct parent_directory *parent)
{
    int saved = errno;

    if (parent->opened >= 0)
        (void)close(parent->opened);
    errno = saved;
}

#ifndef SIOCUNIXFILE /* from linux/un.h, which can't be included together with sys/un.h */
#define SIOCUNIXFILE (SIOCPROTOPRIVATE + 0)
#endif

#define PARENT __attribute__((cleanup(parent_done))) struct parent_directory
#define PARENT_INIT ((struct parent_directory){.opened = -1})

/* Opens the parent directory once, so that the following system call can't be led elsewhere. `name`
 * points into `path`. CRIU writes names without slashes at the end. */
static int parent_open(struct parent_directory *ret, int directory, const char *path)
{
    const char *slash = strrchr(path, '/');
    char parent[PATH_SIZE];
    size_t length = slash ? (size_t)(slash - path) : 0;

    *ret = (struct parent_directory){.directory = directory, .opened = -1, .name = path};
    if (!guarded || !slash || !slash[1])
        return 0;
    if (length >= sizeof parent) {
        errno = ENAMETOOLONG;
        return -1;
    }
    memcpy(parent, path, length);
    parent[length] = 0;
    ret->opened = open_resolved(directory, length ? parent : "/", O_PATH | O_DIRECTORY | O_CLOEXEC,
                                0, RESOLVE_NO_MAGICLINKS);
    ret->directory = ret->opened;
    ret->name = slash + 1;
    return ret->opened < 0 ? -1 : 0;
}

/* Opens a file whose owner or mode is to change. `ret`: its current state. */
static int open_to_change(int directory, const char *path, struct stat *ret)
{
    PARENT parent = PARENT_INIT;
    int fd;

    if (parent_open(&parent, directory, path) < 0)
        return -1;
    /* The descriptor stays with the file, whatever its name leads to later. */
    fd = open_resolved(parent.directory, parent.name, O_PATH | O_NOFOLLOW | O_CLOEXEC, 0,
                       RESOLVE_NO_MAGICLINKS);
    if (fd >= 0 && syscall(SYS_fstat, fd, ret) < 0)
        _exit(INSIDE_FAILED);
    return fd;
}

static bool was_made(const struct stat *st)
{
    return st->st_dev == last_made.device && st->st_ino == last_made.inode;
}

void names_show_owner(struct stat *st)
{
    if (!last_made.has_other_owner || !was_made(st))
        return;
    st->st_uid = last_made.user;
    st->st_gid = last_made.group;
    last_made.has_other_owner = false;
}

static int close_keeping_errno(int fd, long result)
{
    int saved = errno;

    (void)close(fd);
    errno = saved;
    return (int)result;
}

/* CRIU creates deleted files under such names for a moment. */
static bool is_deleted_file_name(const char *path)
{
    const char *ending = strrchr(path, '.');

    return ending && strcmp(ending, ".ghost") == 0;
}

/* CRIU may change the owner of a file that it has created itself. Any other file must have the
 * wanted owner already. */
EXPORTED int fchownat(int directory, const char *path, uid_t user, gid_t group, int flags)
{
    struct stat st;
    long r = 0;
    int fd;

    /* An empty path means the descriptor itself, which can't lead elsewhere. */
    if (!guarded || !*path)
        return (int)syscall(SYS_fchownat, directory, path, user, group, flags);
    fd = open_to_change(directory, path, &st);
    if (fd < 0)
        return -1;
    if (was_made(&st)) {
        r = syscall(SYS_fchownat, fd, "", user, group, AT_EMPTY_PATH);
        /* A target without CAP_CHOWN keeps the deleted files of other users as its own. */
        if (r < 0 && errno == EPERM && is_deleted_file_name(path)) {
            last_made.has_other_owner = true;
            last_made.user = user;
            last_made.group = group;
            r = 0;
        }
    } else if (st.st_uid != user || st.st_gid != group) {
        errno = EPERM;
        r = -1;
    }
    return close_keeping_errno(fd, r);
}

EXPORTED int fchmodat(int directory, const char *path, mode_t mode, int flags)
{
    struct stat st;
    char link[32];
    long r = 0;
    int fd;

    (void)flags; /* CRIU passes none */
    if (!guarded)
        return (int)syscall(SYS_fchmodat, directory, path, mode);
    fd = open_to_change(directory, path, &st);
    if (fd < 0)
        return -1;
    /* fchmod(2) refuses a descriptor that was opened with O_PATH. The link to it in /proc/self/fd
     * leads to the same file and can be used. */
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (was_made(&st)) {
        r = syscall(SYS_fchmodat, AT_FDCWD, link, mode);
    } else if ((st.st_mode & 07777) != (mode & 07777)) {
        errno = EPERM;
        r = -1;
    }
    return close_keeping_errno(fd, r);
}

EXPORTED int chmod(const char *path, mode_t mode)
{
    return fchmodat(AT_FDCWD, path, mode, 0);
}

EXPORTED int lutimes(const char *path, const struct timeval times[2])
{
    struct timespec exact[2] = {{times[0].tv_sec, times[0].tv_usec * 1000},
                                {times[1].tv_sec, times[1].tv_usec * 1000}};
    PARENT parent = PARENT_INIT;

    if (parent_open(&parent, AT_FDCWD, path) < 0)
        return -1;
    return (int)syscall(SYS_utimensat, parent.directory, parent.name, exact, AT_SYMLINK_NOFOLLOW);
}

EXPORTED int mkdirat(int directory, const char *path, mode_t mode)
{
    PARENT parent = PARENT_INIT;

    if (parent_open(&parent, directory, path) < 0)
        return -1;
    return (int)syscall(SYS_mkdirat, parent.directory, parent.name, mode);
}

EXPORTED int mkdir(const char *path, mode_t mode)
{
    return mkdirat(AT_FDCWD, path, mode);
}

EXPORTED int mknod(const char *path, mode_t mode, dev_t device)
{
    PARENT parent = PARENT_INIT;

    if (parent_open(&parent, AT_FDCWD, path) < 0)
        return -1;
    return (int)syscall(SYS_mknodat, parent.directory, parent.name, mode, device);
}

EXPORTED int symlinkat(const char *target, int directory, const char *path)
{
    PARENT parent = PARENT_INIT;

    if (parent_open(&parent, directory, path) < 0)
        return -1;
    return (int)syscall(SYS_symlinkat, target, parent.directory, parent.name);
}

EXPORTED int symlink(const char *target, const char *path)
{
    return symlinkat(target, AT_FDCWD, path);
}

EXPORTED int linkat(int from_directory, const char *from, int to_directory, const char *to,
                    int flags)
{
    PARENT source = PARENT_INIT, target = PARENT_INIT;

    if (parent_open(&source, from_directory, from) < 0)
        return -1;
    if (parent_open(&target, to_directory, to) < 0)
        return -1;
    return (int)syscall(SYS_linkat, source.directory, source.name, target.directory, target.name,
                        flags);
}

int names_rename(const char *from, const char *to)
{
    PARENT source = PARENT_INIT, target = PARENT_INIT;

    if (parent_open(&source, AT_FDCWD, from) < 0)
        return -1;
    if (parent_open(&target, AT_FDCWD, to) < 0)
        return -1;
    return (int)syscall(SYS_renameat2, source.directory, source.name, target.directory, target.name,
                        0);
}

int names_unlink(int directory, const char *path, int flags)
{
    PARENT parent = PARENT_INIT;

    if (parent_open(&parent, directory, path) < 0)
        return -1;
    return (int)syscall(SYS_unlinkat, parent.directory, parent.name, flags);
}

EXPORTED int unlinkat(int directory, const char *path, int flags)
{
    return names_unlink(directory, path, flags);
}

EXPORTED int rmdir(const char *path)
{
    return names_unlink(AT_FDCWD, path, AT_REMOVEDIR);
}

/* A socket keeps the name that it is bound to, so the name can't be replaced by that of a
 * descriptor. It is only checked that the name does not lead to a file that CRIU has open. */
static bool may_name_socket(const struct sockaddr *address, socklen_t length)
{
    const struct sockaddr_un *local = (const struct sockaddr_un *)address;
    char path[sizeof local->sun_path + 1] = "";
    PARENT parent = PARENT_INIT;

    if (!guarded || address->sa_family != AF_UNIX ||
        length <= offsetof(struct sockaddr_un, sun_path) || !local->sun_path[0])
        return true;
    memcpy(path, local->sun_path, length - offsetof(struct sockaddr_un, sun_path));
    return parent_open(&parent, AT_FDCWD, path) == 0;
}

static int name_netlink_socket(long number, int fd, const struct sockaddr *address,
                               socklen_t length)
{
    const uint32_t none = UINT32_C(1) << 31;
    struct sockaddr_nl kernel;
    /* The kernel checks whether the caller may join netlink groups and send to other processes. So
     * the target's capabilities are used. */
    int r = (int)rights_call(number, fd, (uintptr_t)address, length);

    if (r == 0 || errno != EPERM || number != SYS_connect || length != sizeof kernel)
        return r;
    /* When a socket was in no group, CRIU asks for the highest one. Without the right to it, the
     * kernel refuses the whole call, so the second attempt leaves that group out. */
    memcpy(&kernel, address, sizeof kernel);
    if (kernel.nl_groups != none || kernel.nl_pid != 0)
        return r;
    kernel.nl_groups = 0;
    return (int)rights_call(number, fd, (uintptr_t)&kernel, length);
}

EXPORTED int bind(int fd, const struct sockaddr *address, socklen_t length)
{
    int file;

    if (address->sa_family == AF_NETLINK)
        return name_netlink_socket(SYS_bind, fd, address, length);
    freebind_before_bind(fd, address);
    /* The kernel checks who binds to a port below 1024. */
    if (address->sa_family == AF_INET || address->sa_family == AF_INET6)
        return (int)rights_call(SYS_bind, fd, (uintptr_t)address, length);
    /* The filter has to be there before the socket has a name, or strangers could send to it. */
    if (!may_name_socket(address, length) || transport_before_bind(fd, address, length) < 0 ||
        syscall(SYS_bind, fd, address, length) < 0)
        return -1;
    /* Gets the file that bind(2) has created from the socket (unix(7), SIOCUNIXFILE). Its name may
     * lead elsewhere by now. */
    file = guarded && address->sa_family == AF_UNIX ? ioctl(fd, SIOCUNIXFILE) : -1;
    if (file >= 0) {
        remember_made(file);
        (void)close(file);
    }
    return 0;
}

EXPORTED int connect(int fd, const struct sockaddr *address, socklen_t length)
{
    if (address->sa_family == AF_NETLINK)
        return name_netlink_socket(SYS_connect, fd, address, length);
    if (!may_name_socket(address, length) || syscall(SYS_connect, fd, address, length) < 0)
        return -1;
    return transport_after_connect(fd, address, length);
}
