/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/ipc.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

/* Buffer for the ancillary data of one message, with the alignment that cmsg(3) requires. */
union ancillary {
    struct cmsghdr align;
    char
        space[CMSG_SPACE(IPC_DESCRIPTORS_MAXIMUM * sizeof(int)) + CMSG_SPACE(sizeof(struct ucred))];
};

int ipc_pair(int *ret_near, int *ret_far)
{
    int pair[2];

    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) < 0)
        return -errno;
    *ret_near = pair[0];
    *ret_far = pair[1];
    return 0;
}

int ipc_send(int socket, const void *body, size_t length, const int *fds, size_t fd_count)
{
    const struct iovec part = {.iov_base = (void *)(uintptr_t)body, .iov_len = length};

    return ipc_send_parts(socket, &part, 1, fds, fd_count);
}

static int send_with(int flags, int socket, const struct iovec *parts, size_t part_count,
                     const int *fds, size_t fd_count)
{
    union ancillary ancillary;
    struct msghdr message = {.msg_iov = (struct iovec *)(uintptr_t)parts, .msg_iovlen = part_count};
    ssize_t sent;

    assert(fd_count <= IPC_DESCRIPTORS_MAXIMUM);
    if (fd_count > 0) {
        struct cmsghdr *header;

        memset(&ancillary, 0, sizeof ancillary);
        message.msg_control = ancillary.space;
        message.msg_controllen = CMSG_SPACE(fd_count * sizeof *fds);
        header = CMSG_FIRSTHDR(&message);
        header->cmsg_level = SOL_SOCKET;
        header->cmsg_type = SCM_RIGHTS;
        header->cmsg_len = CMSG_LEN(fd_count * sizeof *fds);
        memcpy(CMSG_DATA(header), fds, fd_count * sizeof *fds);
    }
    /* MSG_NOSIGNAL: the end of the receiver must be an error here, and not a fatal SIGPIPE. */
    do
        sent = sendmsg(socket, &message, MSG_NOSIGNAL | flags);
    while (sent < 0 && errno == EINTR);
    return sent < 0 ? -errno : 0;
}

int ipc_send_parts(int socket, const struct iovec *parts, size_t part_count, const int *fds,
                   size_t fd_count)
{
    return send_with(0, socket, parts, part_count, fds, fd_count);
}

int ipc_send_at_once(int socket, const void *body, size_t length, const int *fds, size_t fd_count)
{
    const struct iovec part = {.iov_base = (void *)(uintptr_t)body, .iov_len = length};

    return send_with(MSG_DONTWAIT, socket, &part, 1, fds, fd_count);
}

static long long now_msec(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

/* Like fd_wait(), which the plugin inside CRIU can't use: see the heading of base/basic/ipc.h. */
static int wait_readable(int socket, int timeout_msec)
{
    struct pollfd item = {.fd = socket, .events = POLLIN};
    long long deadline = timeout_msec > 0 ? now_msec() + timeout_msec : 0;

    for (;;) {
        int n = poll(&item, 1, timeout_msec);

        if (n > 0)
            return 0;
        if (n == 0)
            return -EAGAIN;
        if (errno != EINTR)
            return -errno;
        if (timeout_msec > 0) {
            long long left = deadline - now_msec();

            timeout_msec = left > 0 ? (int)left : 0;
        }
    }
}

/* Extracts the descriptors and the sender of a message. Closes the descriptors that exceed
 * `fd_maximum`, and then returns false. */
static bool unpack_ancillary(struct msghdr *message, int *ret_fds, size_t fd_maximum,
                             pid_t *ret_sender)
{
    size_t count = 0;
    bool complete = true;

    for (size_t i = 0; i < fd_maximum; i++)
        ret_fds[i] = -1;
    for (struct cmsghdr *header = CMSG_FIRSTHDR(message); header;
         header = CMSG_NXTHDR(message, header)) {
        if (header->cmsg_level != SOL_SOCKET)
            continue;
        if (header->cmsg_type == SCM_CREDENTIALS) {
            struct ucred sender;

            memcpy(&sender, CMSG_DATA(header), sizeof sender);
            *ret_sender = sender.pid;
        }
        if (header->cmsg_type != SCM_RIGHTS)
            continue;
        for (size_t i = 0; i < (header->cmsg_len - CMSG_LEN(0)) / sizeof(int); i++) {
            int fd;

            memcpy(&fd, CMSG_DATA(header) + i * sizeof fd, sizeof fd);
            if (count < fd_maximum) {
                ret_fds[count++] = fd;
            } else {
                (void)close(fd);
                complete = false;
            }
        }
    }
    return complete;
}

int ipc_identify_senders(int socket)
{
    const int on = 1;

    return setsockopt(socket, SOL_SOCKET, SO_PASSCRED, &on, sizeof on) < 0 ? -errno : 0;
}

ssize_t ipc_receive_from(int socket, void *body, size_t maximum, int *ret_fds, size_t fd_maximum,
                         int timeout_msec, pid_t *ret_sender)
{
    union ancillary ancillary;
    struct iovec part = {.iov_base = body, .iov_len = maximum};
    struct msghdr message = {.msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = ancillary.space,
                             .msg_controllen = sizeof ancillary.space};
    ssize_t length;
    int r = wait_readable(socket, timeout_msec);

    if (r < 0)
        return r;
    do
        length = recvmsg(socket, &message, MSG_CMSG_CLOEXEC | MSG_DONTWAIT);
    while (length < 0 && errno == EINTR);
    if (length < 0)
        return -errno;
    *ret_sender = 0;
    if (unpack_ancillary(&message, ret_fds, fd_maximum, ret_sender) &&
        !(message.msg_flags & (MSG_TRUNC | MSG_CTRUNC)))
        return length;
    /* The kernel has installed the descriptors even though the message is truncated. They would
     * leak if the caller got only an error. */
    for (size_t i = 0; i < fd_maximum; i++) {
        if (ret_fds[i] >= 0)
            (void)close(ret_fds[i]);
        ret_fds[i] = -1;
    }
    return -EMSGSIZE;
}

ssize_t ipc_receive(int socket, void *body, size_t maximum, int *ret_fds, size_t fd_maximum,
                    int timeout_msec)
{
    pid_t sender;

    return ipc_receive_from(socket, body, maximum, ret_fds, fd_maximum, timeout_msec, &sender);
}
