/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Listening sockets of Multipath TCP (Documentation/networking/mptcp.rst), which every server in Go
 * has since Go 1.24.
 *
 * CRIU (up to 4.2) refuses MPTCP. But a listener has no state beyond that of an ordinary one, and
 * the kernel lists it among the TCP sockets, too. So this file presents it to CRIU as one, and CRIU
 * restores it as such. Clients with MPTCP then use TCP by themselves. Connections with MPTCP remain
 * refused.
 */
#include <errno.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "criu/inside/freebind.h"
#include "criu/inside/inside.h"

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

EXPORTED int getsockopt(int fd, int level, int option, void *value, socklen_t *length)
{
    int r = (int)syscall(SYS_getsockopt, fd, level, option, value, length), number = errno;

    if (r < 0 && (number == EOPNOTSUPP || number == ENOPROTOOPT) && is_mptcp_listener(fd))
        return get_default(get_option(fd, SO_DOMAIN), level, option, value, length);
    if (r == 0 && level == SOL_SOCKET && option == SO_PROTOCOL && is_mptcp_listener(fd))
        *(int *)value = IPPROTO_TCP;
    if (r == 0 && level == IPPROTO_IP && option == IP_FREEBIND && *(char *)value) {
        number = -freebind_save(fd);
        r = number ? -1 : 0;
    }
    errno = number;
    return r;
}
