/* SPDX-License-Identifier: Apache-2.0 */
/*
 * proxy-nodelay.so is preloaded into systemd-socket-proxyd (on-demand-service), which has no option
 * for TCP_NODELAY towards the server. Without that, the body of a request waits until the server
 * has acknowledged its head, and Linux delays that by 40 ms on a connection that was used before.
 *
 * A route with `quickack` would help, too, but it would apply to all programs of the machine.
 */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

__attribute__((visibility("default"))) int socket(int domain, int type, int protocol)
{
    const int on = 1, fd = (int)syscall(SYS_socket, domain, type, protocol);

    if (fd >= 0 && (domain == AF_INET || domain == AF_INET6) &&
        (type & ~(SOCK_NONBLOCK | SOCK_CLOEXEC)) == SOCK_STREAM)
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    return fd;
}
