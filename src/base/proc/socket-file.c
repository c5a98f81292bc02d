/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/socket-file.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <linux/sockios.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/thread-id.h"

#ifndef SIOCUNIXFILE
#define SIOCUNIXFILE (SIOCPROTOPRIVATE + 0) /* include/uapi/linux/un.h */
#endif

#define DELETED " (deleted)"

/* Directory entries to examine for all sockets of a process tree. This takes some tenths of a
 * second. */
enum { ENTRIES_MAXIMUM = 100000, DEPTH_MAXIMUM = 8 };

void socket_file_done(struct socket_file *file)
{
    for (size_t i = 0; i < file->count; i++)
        free(file->names[i]);
    free(file->path);
    *file = SOCKET_FILE_INIT;
}

/*
 * The kernel keeps a reference to the file that bind(2) created, also when the file is renamed.
 * SIOCUNIXFILE opens this file as an O_PATH descriptor, but only on a descriptor of the socket
 * itself. pidfd_getfd(2) duplicates the one of the process.
 */
static int open_socket_file(pid_t pid, int fd)
{
    CLEANUP(close_fd) int socket = process_copy_descriptor(pid, fd);
    int file;

    if (socket < 0)
        return socket;
    file = ioctl(socket, SIOCUNIXFILE);
    if (file < 0)
        return -errno;
    (void)fcntl(file, F_SETFD, FD_CLOEXEC);
    return file;
}

static bool is_known(const struct socket_file *file, const char *path)
{
    for (size_t i = 0; i < file->count; i++) {
        if (text_equal(file->names[i], path))
            return true;
    }
    return false;
}

/* Records the name if it refers to the file. */
static bool try_name(const struct socket_search *search, struct socket_file *file, const char *path)
{
    CLEANUP(close_fd) int fd = -1;
    struct stat st;

    if (!path || path[0] != '/' || file->count == SOCKET_FILE_NAMES_MAXIMUM || is_known(file, path))
        return false;
    fd = file_open_in_root(search->root, path, O_PATH | O_NOFOLLOW, 0);
    if (fd < 0 || fstat(fd, &st) < 0 || st.st_dev != file->device || st.st_ino != file->inode)
        return false;
    file->names[file->count++] = text_copy(path);
    return true;
}

static bool is_search_finished(const struct socket_search *search, const struct socket_file *file)
{
    return file->count >= file->links || file->count == SOCKET_FILE_NAMES_MAXIMUM ||
           search->entries >= ENTRIES_MAXIMUM;
}

/* All hard links of a file are on the same file system. But an overlay of several file systems
 * gives its directories another device than its files. */
static bool may_have_link(int directory, const struct socket_file *file)
{
    struct statfs fs;
    struct stat st;

    return (fstat(directory, &st) == 0 && st.st_dev == file->device) ||
           (fstatfs(directory, &fs) == 0 && fs.f_type == OVERLAYFS_SUPER_MAGIC);
}

static void search_below(struct socket_search *search, struct socket_file *file, const char *path,
                         unsigned depth) // NOLINT(misc-no-recursion)
{
    int fd = file_open_in_root(search->root, path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW, 0);
    CLEANUP(close_directory) DIR *stream = fd < 0 ? NULL : fdopendir(fd);
    const char *slash = text_equal(path, "/") ? "" : "/";
    const struct dirent *entry;

    if (!stream) {
        close_fd(&fd);
        return;
    }
    if (!may_have_link(fd, file))
        return;
    while (!is_search_finished(search, file) && (entry = readdir(stream))) {
        CLEANUP(free_ptr) char *name = NULL;

        search->entries++;
        if (text_equal(entry->d_name, ".") || text_equal(entry->d_name, ".."))
            continue;
        if (entry->d_type == DT_SOCK || entry->d_type == DT_UNKNOWN ||
            (entry->d_type == DT_DIR && depth > 0))
            name = text_format("%s%s%s", path, slash, entry->d_name);
        if (name && entry->d_type != DT_DIR)
            (void)try_name(search, file, name);
        else if (name)
            search_below(search, file, name, depth - 1);
    }
}

static void search_parent(struct socket_search *search, struct socket_file *file, const char *path,
                          unsigned levels, unsigned depth)
{
    CLEANUP(free_ptr) char *parent = text_copy(path ? path : "");

    for (; levels > 0; levels--) {
        char *slash = strrchr(parent, '/');

        if (!slash)
            return;
        *slash = 0;
    }
    if (!is_search_finished(search, file))
        search_below(search, file, *parent ? parent : "/", depth);
}

/* Searches the directory of the socket first, then the directories near it, then the usual
 * directories for sockets, and finally everything. */
static void search_names(struct socket_search *search, struct socket_file *file, const char *bound)
{
    static const char *const usual[] = {"/run", "/tmp", "/var/run", "/var/tmp", "/var/lib", "/dev"};

    search_parent(search, file, file->path, 1, 0);
    search_parent(search, file, bound, 1, 0);
    search_parent(search, file, file->path, 1, 2);
    search_parent(search, file, file->path, 2, 2);
    for (size_t i = 0; i < sizeof usual / sizeof usual[0] && !is_search_finished(search, file); i++)
        search_below(search, file, usual[i], 4);
    if (!is_search_finished(search, file))
        search_below(search, file, "/", DEPTH_MAXIMUM);
}

int socket_file_find(struct socket_search *search, pid_t pid, int fd, const char *bound,
                     struct socket_file *ret)
{
    CLEANUP(close_fd) int opened = open_socket_file(pid, fd);
    struct socket_file file = SOCKET_FILE_INIT;
    struct stat st;

    if (opened < 0)
        return opened;
    if (fstat(opened, &st) < 0)
        return -errno;
    file.device = st.st_dev;
    file.inode = st.st_ino;
    file.links = (unsigned)st.st_nlink;
    file.path = fd_path(opened);
    if (file.path && text_ends_with(file.path, DELETED))
        file.path[strlen(file.path) - strlen(DELETED)] = 0;
    if (file.links > 0) {
        /* A restore binds to the first name, so the original one is tried first. */
        (void)try_name(search, &file, bound);
        (void)try_name(search, &file, file.path);
        if (!is_search_finished(search, &file))
            search_names(search, &file, bound);
    }
    *ret = file;
    return 0;
}
