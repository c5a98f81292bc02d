/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/quirks/mptcp.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef IPPROTO_MPTCP
#define IPPROTO_MPTCP 262
#endif

static int get_option(int fd, int option)
{
    int value = -1;
    socklen_t length = sizeof value;

    return syscall(SYS_getsockopt, fd, SOL_SOCKET, option, &value, &length) == 0 ? value : -1;
}

static bool is_mptcp_listener(int fd)
{
    return get_option(fd, SO_PROTOCOL) == IPPROTO_MPTCP && get_option(fd, SO_ACCEPTCONN) == 1;
}

/* MPTCP does not know all options of TCP and IP. The program can't have changed those, so a new TCP
 * socket has the right values. */
static int get_default(int family, int level, int option, void *value, socklen_t *length)
{
    int fd = socket(family, SOCK_STREAM | SOCK_CLOEXEC, IPPROTO_TCP);
    int r = fd < 0 ? -1 : (int)syscall(SYS_getsockopt, fd, level, option, value, length);
    int number = errno;

    if (fd >= 0)
        (void)close(fd);
    errno = number;
    return r;
}

int mptcp_get_option(int fd, int level, int option, void *value, socklen_t *length)
{
    int r = (int)syscall(SYS_getsockopt, fd, level, option, value, length), number = errno;

    if (r < 0 && (number == EOPNOTSUPP || number == ENOPROTOOPT) && is_mptcp_listener(fd))
        return get_default(get_option(fd, SO_DOMAIN), level, option, value, length);
    if (r == 0 && level == SOL_SOCKET && option == SO_PROTOCOL && is_mptcp_listener(fd))
        *(int *)value = IPPROTO_TCP;
    errno = number;
    return r;
}
