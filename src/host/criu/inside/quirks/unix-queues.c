/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/quirks/unix-queues.h"

#include <errno.h>
#include <linux/sockios.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/losses.h"

/* Part of the snapshot format. The digits are random. */
static const char empty_marker[] = "stasis: empty message 5c1e9d47b3a86f20";

static int read_queue_option(int fd, int option)
{
    int value = -1;

    (void)getsockopt(fd, SOL_SOCKET, option, &value, &(socklen_t){sizeof value});
    return value;
}

/* Not for SOCK_DGRAM, where SIOCINQ counts only the first message. */
static bool has_seen_all_bytes(int fd)
{
    int waiting = 0;

    return ioctl(fd, SIOCINQ, &waiting) == 0 && read_queue_option(fd, SO_PEEK_OFF) >= waiting;
}

/* CRIU restores messages through the peer, or through a new socket without a name. */
static bool loses_sender(int fd, const struct msghdr *message)
{
    struct sockaddr_un peer;
    socklen_t length = sizeof peer;

    return message->msg_namelen > sizeof peer.sun_family &&
           (syscall(SYS_getpeername, fd, &peer, &length) < 0 || length != message->msg_namelen ||
            memcmp(&peer, message->msg_name, length < sizeof peer ? length : sizeof peer) != 0);
}

static ssize_t peek_with_sender(int fd, int type, struct msghdr *message, int flags)
{
    struct sockaddr_storage sender;
    ssize_t n;

    message->msg_name = &sender;
    message->msg_namelen = sizeof sender;
    n = syscall(SYS_recvmsg, fd, message, flags);
    if (n >= 0 && type == SOCK_DGRAM && loses_sender(fd, message) && losses_add(LOSS_SENDER) < 0)
        n = -1;
    message->msg_name = NULL;
    message->msg_namelen = 0;
    return n;
}

bool unix_queue_is_peek(int flags)
{
    return flags == (MSG_DONTWAIT | MSG_PEEK) && getenv(INSIDE_SAVES_VARIABLE);
}

ssize_t unix_queue_peek(int fd, struct msghdr *message, int flags)
{
    struct pollfd state = {.fd = fd, .events = POLLRDHUP};
    int type = read_queue_option(fd, SO_TYPE);
    ssize_t n;

    (void)poll(&state, 1, 0);
    /* A stream reports its error after its data, the other types before. */
    if (state.revents & POLLERR && type != SOCK_STREAM) {
        if (print_on_level)
            print_on_level(1, "Error (stasis): a unix socket has messages behind an error\n");
        errno = EBUSY;
        return -1;
    }
    if (state.revents & POLLERR && has_seen_all_bytes(fd))
        return 0;
    n = peek_with_sender(fd, type, message, flags);
    if (n != 0 || type == SOCK_STREAM || message->msg_iov->iov_len < sizeof empty_marker)
        return n;
    /* The program can't tell the end of a connection from empty messages just before it, either. */
    if (type == SOCK_SEQPACKET && state.revents & POLLRDHUP && has_seen_all_bytes(fd))
        return 0;
    memcpy(message->msg_iov->iov_base, empty_marker, sizeof empty_marker);
    return sizeof empty_marker;
}

ssize_t unix_queue_send(int fd, const struct msghdr *message, int flags)
{
    struct msghdr empty = *message;

    if (message->msg_iovlen != 1 || message->msg_iov->iov_len != sizeof empty_marker ||
        memcmp(message->msg_iov->iov_base, empty_marker, sizeof empty_marker) != 0 ||
        read_queue_option(fd, SO_TYPE) == SOCK_STREAM)
        return syscall(SYS_sendmsg, fd, message, flags);
    empty.msg_iovlen = 0;
    return syscall(SYS_sendmsg, fd, &empty, flags) < 0 ? -1 : (ssize_t)sizeof empty_marker;
}
