/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/confine/peers.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/guard/undo-log.h"

enum {
    SOCKETS_MAXIMUM = 64, /* CRIU has one in each network namespace of the saved processes */
    /* Connections that wait to be accepted; the kernel may have a lower limit. */
    QUEUE = 4096,
    LOOK_MSEC = 5,
};

static struct {
    int listening;
    int peer; /* connection of the helper, accepted while CRIU waited; -1: not yet */
} sockets[SOCKETS_MAXIMUM];

static size_t socket_count;

/* Tells CRIU's own socket from those that it restores for processes. */
static bool is_for_helper(int fd)
{
    /* Behind the first byte of an abstract name, which is 0. */
    static const char start[] = "/crtools-pr-";
    struct sockaddr_un name = {0};
    socklen_t length = sizeof name;

    return syscall(SYS_getsockname, fd, &name, &length) == 0 && name.sun_family == AF_UNIX &&
           name.sun_path[0] == 0 && strncmp(name.sun_path + 1, start, strlen(start)) == 0;
}

/* The tracer of a process, from /proc; 0: none. */
static pid_t tracer_of(pid_t pid)
{
    static const char key[] = "\nTracerPid:";
    char path[64], text[4096];
    const char *line;
    ssize_t length;
    int fd;

    (void)snprintf(path, sizeof path, "/proc/%d/status", (int)pid);
    fd = open64(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return 0;
    length = read(fd, text, sizeof text - 1);
    (void)close(fd);
    text[length > 0 ? length : 0] = 0;
    line = strstr(text, key);
    return line ? (pid_t)strtol(line + strlen(key), NULL, 10) : 0;
}

static bool is_expected(int connection)
{
    struct ucred peer = {0};
    socklen_t length = sizeof peer;
    pid_t tracer = 0;

    if (syscall(SYS_getsockopt, connection, SOL_SOCKET, SO_PEERCRED, &peer, &length) == 0 &&
        peer.pid > 0)
        tracer = tracer_of(peer.pid);
    /* The kernel names the thread that traces. That has to be a thread of this process. */
    return tracer > 0 && syscall(SYS_tgkill, getpid(), tracer, 0) == 0;
}

/* Accepts connections that wait, and closes all but an expected one, which it returns. -EAGAIN:
 * the expected one has not come yet. */
static int take_peer(int listening)
{
    struct pollfd queue = {.fd = listening, .events = POLLIN};

    while (poll(&queue, 1, 0) > 0) {
        int connection = (int)syscall(SYS_accept4, listening, NULL, NULL, 0);

        if (connection < 0)
            return -errno;
        if (is_expected(connection))
            return connection;
        (void)close(connection);
    }
    return -EAGAIN;
}

const struct timespec *peers_before_wait(int operation, const struct timespec *timeout)
{
    static const struct timespec soon = {.tv_nsec = LOOK_MSEC * 1000000L};

    if (socket_count == 0 || (operation & FUTEX_CMD_MASK) != FUTEX_WAIT || !timeout)
        return timeout;
    for (size_t i = 0; i < socket_count; i++) {
        if (sockets[i].peer < 0)
            sockets[i].peer = take_peer(sockets[i].listening);
    }
    /* After a timeout CRIU checks its condition and waits again, so a short one does no harm. */
    return &soon;
}

EXPORTED int listen(int fd, int backlog)
{
    if (!is_for_helper(fd))
        return (int)syscall(SYS_listen, fd, backlog);
    if (socket_count == SOCKETS_MAXIMUM) {
        errno = ENFILE;
        return -1;
    }
    /* CRIU asks for a queue of one connection, which another process could fill. */
    if (syscall(SYS_listen, fd, QUEUE) < 0)
        return -1;
    sockets[socket_count].listening = fd;
    sockets[socket_count++].peer = -1;
    return 0;
}

/* CRIU has waited for its helper to connect by then. */
EXPORTED int accept(int fd, struct sockaddr *address, socklen_t *length)
{
    int peer = -1;

    if (!is_for_helper(fd))
        return (int)syscall(SYS_accept4, fd, address, length, 0);

    for (size_t i = 0; i < socket_count; i++) {
        if (sockets[i].listening == fd) {
            peer = sockets[i].peer;
            sockets[i].peer = -1;
        }
    }
    if (peer < 0)
        peer = take_peer(fd);
    undo_log_set_commands(peer);
    if (peer >= 0)
        return peer;
    errno = -peer;
    return -1;
}
