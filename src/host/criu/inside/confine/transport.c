/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/confine/transport.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/filter.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <unistd.h>

#include "host/criu/inside/core/hooks.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/memory/forked-devices.h"
#include "host/criu/inside/quirks/unix-queues.h"

enum { SECRET_LENGTH = 4, PARTS_MAXIMUM = 4 };

static uint32_t secret[SECRET_LENGTH];

/* In the constructor, because all processes that CRIU forks need the same secret. */
__attribute__((constructor)) static void choose_secret(void)
{
    if (syscall(SYS_getrandom, secret, sizeof secret, 0) != sizeof secret)
        _exit(INSIDE_FAILED);
}

/* Whether an address is an abstract name that begins with `start`. */
static bool has_abstract_name(const struct sockaddr *address, socklen_t length, const char *start)
{
    const struct sockaddr_un *name = (const void *)address;
    size_t begin = offsetof(struct sockaddr_un, sun_path) + 1;

    return address && length >= begin + strlen(start) && address->sa_family == AF_UNIX &&
           name->sun_path[0] == 0 && memcmp(name->sun_path + 1, start, strlen(start)) == 0;
}

static bool is_transport_socket(const struct sockaddr *address, socklen_t length)
{
    return has_abstract_name(address, length, "/crtools-fd-");
}

static bool is_store_socket(const struct sockaddr *address, socklen_t length)
{
    return has_abstract_name(address, length, "/criu-fdstore-");
}

static int attach_filter(int fd, struct sock_filter *code, unsigned short length)
{
    struct sock_fprog program = {.filter = code, .len = length};

    return (int)syscall(SYS_setsockopt, fd, SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof program);
}

static int drop_everything(int fd)
{
    struct sock_filter code[] = {BPF_STMT(BPF_RET | BPF_K, 0)};

    return attach_filter(fd, code, 1);
}

static int drop_without_secret(int fd)
{
    struct sock_filter code[2 * SECRET_LENGTH + 2];
    unsigned short n = 0;

    for (unsigned i = 0; i < SECRET_LENGTH; i++) {
        /* Distance to the last instruction, which drops the datagram. */
        uint8_t left = (uint8_t)(2 * (SECRET_LENGTH - i) - 1);

        /* BPF loads words in network byte order, so the secret is compared in that order. */
        code[n++] = (struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, i * sizeof *secret);
        code[n++] =
            (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, ntohl(secret[i]), 0, left);
    }
    code[n++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, UINT32_MAX);
    code[n++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, 0);
    return attach_filter(fd, code, n);
}

int transport_before_bind(int fd, const struct sockaddr *address, socklen_t length)
{
    if (is_store_socket(address, length))
        return drop_everything(fd);
    return is_transport_socket(address, length) && hook_fire(HOOK_SOCKET) ? drop_without_secret(fd)
                                                                          : 0;
}

int transport_after_connect(int fd, const struct sockaddr *address, socklen_t length)
{
    int unused = 0;

    if (!is_store_socket(address, length))
        return 0;
    /* The socket is connected to itself, and the kernel rejects all other senders. */
    return (int)syscall(SYS_setsockopt, fd, SOL_SOCKET, SO_DETACH_FILTER, &unused, sizeof unused);
}

/* Copies a message header and puts `first` before the other parts. Returns false when there are too
 * many parts. `parts`: PARTS_MAXIMUM of them. */
static bool prepend_secret(const struct msghdr *message, void *first, struct iovec *parts,
                           struct msghdr *ret)
{
    if (message->msg_iovlen >= PARTS_MAXIMUM)
        return false;
    parts[0] = (struct iovec){.iov_base = first, .iov_len = sizeof secret};
    memcpy(parts + 1, message->msg_iov, message->msg_iovlen * sizeof *parts);
    *ret = *message;
    ret->msg_iov = parts;
    ret->msg_iovlen = message->msg_iovlen + 1;
    return true;
}

/* The number of bytes without the secret. -1 with errno when the message is shorter. */
static ssize_t length_without_secret(ssize_t length)
{
    if (length < 0 || length >= (ssize_t)sizeof secret)
        return length < 0 ? length : length - (ssize_t)sizeof secret;
    errno = EBADMSG;
    return -1;
}

EXPORTED ssize_t sendmsg(int fd, const struct msghdr *message, int flags)
{
    struct iovec parts[PARTS_MAXIMUM];
    struct msghdr whole;

    if (!is_transport_socket(message->msg_name, message->msg_namelen))
        return unix_queue_send(fd, message, flags);
    if (!prepend_secret(message, secret, parts, &whole)) {
        errno = EMSGSIZE;
        return -1;
    }
    return length_without_secret(syscall(SYS_sendmsg, fd, &whole, flags));
}

/* The secret is received into a buffer of its own, so CRIU only sees its own data. */
EXPORTED ssize_t recvmsg(int fd, struct msghdr *message, int flags)
{
    struct sockaddr_un own = {0};
    socklen_t length = sizeof own;
    uint32_t first[SECRET_LENGTH];
    struct iovec parts[PARTS_MAXIMUM];
    struct msghdr whole;
    ssize_t received;

    if (syscall(SYS_getsockname, fd, &own, &length) < 0 ||
        !is_transport_socket((const void *)&own, length)) {
        received = unix_queue_is_peek(flags) ? unix_queue_peek(fd, message, flags)
                                             : syscall(SYS_recvmsg, fd, message, flags);
        if (received > 0)
            forked_devices_replace(fd, message);
        return received;
    }
    if (!prepend_secret(message, first, parts, &whole)) {
        errno = EMSGSIZE;
        return -1;
    }
    received = length_without_secret(syscall(SYS_recvmsg, fd, &whole, flags));
    message->msg_namelen = whole.msg_namelen;
    message->msg_controllen = whole.msg_controllen;
    message->msg_flags = whole.msg_flags;
    return received;
}
