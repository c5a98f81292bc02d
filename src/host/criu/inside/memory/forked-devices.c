/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/memory/forked-devices.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/inside.h"

#define DEVICES "/dev/nvidia"

/* Private memory without a file, after the rights of a mapping. */
#define NO_FILE "p 00000000 00:00 0 \n"

enum {
    PARENTS_MAXIMUM = 1024,
    LAYOUT_MAXIMUM = 1024,
    RIGHTS_LENGTH = 4, /* " rw-", without the last letter for "shared" or "private" */
};

/*
 * The auxiliary vector (getauxval(3)) has random addresses, which execve(2) chooses and fork(2)
 * copies. So a process with the vector of another one was forked from it, or both from a third.
 */
struct layout {
    char vector[LAYOUT_MAXIMUM];
    ssize_t length;
};

static struct parent {
    pid_t pid;
    struct layout layout;
} * parents;

static size_t parent_count;

static bool read_layout(int directory, const char *path, struct layout *ret)
{
    int fd = raw_open(directory, path, O_RDONLY | O_CLOEXEC, 0);

    ret->length = fd < 0 ? -1 : read(fd, ret->vector, sizeof ret->vector);
    if (fd >= 0)
        (void)close(fd);
    return ret->length > 0;
}

static int open_process(pid_t pid)
{
    char path[32];

    (void)snprintf(path, sizeof path, "/proc/%d", (int)pid);
    return open64(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
}

void forked_devices_begin(void)
{
    const char *next = getenv(INSIDE_CUDA_VARIABLE);

    if (!next)
        return;
    parents = calloc(PARENTS_MAXIMUM, sizeof *parents);
    while (parents && *next && parent_count < PARENTS_MAXIMUM) {
        struct parent *parent = &parents[parent_count];
        char *end;
        int directory;

        parent->pid = (pid_t)strtol(next, &end, 10);
        next = *end == ',' ? end + 1 : "";
        directory = open_process(parent->pid);
        parent_count += directory >= 0 && read_layout(directory, "auxv", &parent->layout);
        if (directory >= 0)
            (void)close(directory);
    }
}

/* `directory`: /proc/<pid>, or one that is `up` from there ("" or "../"). */
static bool was_forked(int directory, const char *up)
{
    char path[16], number[16] = "";
    struct layout layout;
    bool forked = false;
    pid_t pid;
    int fd;

    (void)snprintf(path, sizeof path, "%sauxv", up);
    if (!read_layout(directory, path, &layout))
        return false;
    (void)snprintf(path, sizeof path, "%sstat", up);
    fd = raw_open(directory, path, O_RDONLY | O_CLOEXEC, 0);
    if (fd < 0 || read(fd, number, sizeof number - 1) <= 0)
        number[0] = 0;
    if (fd >= 0)
        (void)close(fd);
    pid = (pid_t)strtol(number, NULL, 10);
    for (size_t i = 0; pid > 0 && i < parent_count; i++) {
        const struct layout *of_parent = &parents[i].layout;

        if (parents[i].pid == pid)
            return false; /* the driver has released its devices, or failed to */
        forked |= of_parent->length == layout.length &&
                  memcmp(of_parent->vector, layout.vector, (size_t)layout.length) == 0;
    }
    return forked;
}

/* A mapping of a device, such as
 * "7f10c2a00000-7f10c2c00000 rw-s 00000000 00:05 856                        /dev/nvidia0". */
static bool is_device_line(const char *line, const char *end)
{
    const char *rights = memchr(line, ' ', (size_t)(end - line));
    const char *path = rights ? memchr(rights, '/', (size_t)(end - rights)) : NULL;

    return path && (size_t)(path - rights) >= RIGHTS_LENGTH + strlen(NO_FILE) &&
           (size_t)(end - path) > strlen(DEVICES) && memcmp(path, DEVICES, strlen(DEVICES)) == 0;
}

/* Writes the same range without the file, which is shorter. */
static char *write_plain_range(char *to, const char *line)
{
    size_t length = strcspn(line, " ") + RIGHTS_LENGTH;

    memmove(to, line, length);
    return stpcpy(to + length, NO_FILE);
}

size_t forked_devices_remove(char *text, size_t length)
{
    /* The memory is never used, so none is reserved for it (MAP_NORESERVE). */
    static const char key[] = "VmFlags: ", flags[] = "VmFlags: nr \n";
    char *from = text, *end = text + length, *to = text;
    bool device = false;

    while (from < end) {
        char *newline = memchr(from, '\n', (size_t)(end - from));
        char *next = newline ? newline + 1 : end;
        /* The other lines of a mapping begin with a capital letter. */
        bool first = *from < 'A' || *from > 'Z';

        if (first)
            device = is_device_line(from, next);
        if (device && first) {
            to = write_plain_range(to, from);
        } else if (device && (size_t)(next - from) > strlen(flags) &&
                   memcmp(from, key, strlen(key)) == 0) {
            to = stpcpy(to, flags);
        } else {
            memmove(to, from, (size_t)(next - from));
            to += next - from;
        }
        from = next;
    }
    return (size_t)(to - text);
}

int forked_devices_reopen(int directory, int smaps)
{
    size_t length = 0;
    char *text;
    int copy;

    if (parent_count == 0 || !was_forked(directory, ""))
        return smaps;
    text = fd_read_all(smaps, &length);
    copy = text ? fd_of_text("smaps", text, forked_devices_remove(text, length)) : -1;
    free(text);
    (void)close(smaps);
    return copy;
}

/* Files in map_files are named after addresses: "7f10c2a00000-7f10c2c00000". */
static bool is_range(const char *path)
{
    static const char digits[] = "0123456789abcdef";
    const char *middle = path + strspn(path, digits);

    return *middle == '-' && middle[1 + strspn(middle + 1, digits)] == 0;
}

bool forked_devices_hide(int directory, const char *path)
{
    char target[sizeof DEVICES - 1];

    /* Most files that CRIU opens are others, so their paths are not even looked up. */
    return parent_count > 0 && is_range(path) &&
           syscall(SYS_readlinkat, directory, path, target, sizeof target) == (long)sizeof target &&
           memcmp(target, DEVICES, sizeof target) == 0 && was_forked(directory, "../");
}

static bool is_device(int fd)
{
    char path[32], target[sizeof DEVICES - 1];
    struct stat status;

    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    return fstat(fd, &status) == 0 && S_ISCHR(status.st_mode) &&
           readlink(path, target, sizeof target) == (ssize_t)sizeof target &&
           memcmp(target, DEVICES, sizeof target) == 0;
}

/* The /dev/null of a process; -1 where it has another file there. */
static int open_null(int directory)
{
    int fd = raw_open(directory, "root/dev/null", O_RDWR | O_NOCTTY | O_NONBLOCK | O_CLOEXEC, 0);
    struct stat status;

    if (fd >= 0 && fstat(fd, &status) == 0 && S_ISCHR(status.st_mode) &&
        status.st_rdev == makedev(1, 3))
        return fd;
    if (fd >= 0)
        (void)close(fd);
    return -1;
}

void forked_devices_replace(int socket, struct msghdr *message)
{
    const struct cmsghdr *control = parent_count > 0 ? CMSG_FIRSTHDR(message) : NULL;
    struct ucred sender = {0};
    socklen_t length = sizeof sender;
    int directory = -1, fd, null;
    size_t count;

    if (!control || control->cmsg_level != SOL_SOCKET || control->cmsg_type != SCM_RIGHTS)
        return;
    count = (control->cmsg_len - CMSG_LEN(0)) / sizeof fd;
    for (size_t i = 0; i < count; i++) {
        memcpy(&fd, CMSG_DATA(control) + i * sizeof fd, sizeof fd);
        if (!is_device(fd))
            continue;
        if (directory < 0 &&
            (syscall(SYS_getsockopt, socket, SOL_SOCKET, SO_PEERCRED, &sender, &length) < 0 ||
             (directory = open_process(sender.pid)) < 0 || !was_forked(directory, "")))
            break;
        null = open_null(directory);
        if (null >= 0) {
            (void)dup2(null, fd);
            (void)close(null);
        }
    }
    if (directory >= 0)
        (void)close(directory);
}
