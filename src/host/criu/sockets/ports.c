/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/sockets/ports.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "base/basic/cleanup.h"

union any_address {
    struct sockaddr plain;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static socklen_t fill_address(const struct port_request *request, uint16_t port,
                              union any_address *ret)
{
    *ret = (union any_address){0};
    if (network_address_is_ipv4(&request->address)) {
        ret->v4.sin_family = AF_INET;
        ret->v4.sin_port = htons(port);
        memcpy(&ret->v4.sin_addr, request->address.bytes + 12, sizeof ret->v4.sin_addr);
        return sizeof ret->v4;
    }
    ret->v6.sin6_family = AF_INET6;
    ret->v6.sin6_port = htons(port);
    memcpy(&ret->v6.sin6_addr, request->address.bytes, sizeof ret->v6.sin6_addr);
    return sizeof ret->v6;
}

static int set_option(int fd, int level, int option, int value)
{
    return setsockopt(fd, level, option, &value, sizeof value) < 0 ? -errno : 0;
}

/*
 * Sets the options for a socket that reserves a port.
 *
 * An exact port is bound with the options of the program's socket, except that old connections of a
 * TCP port don't matter. Any other port is bound exclusively. CRIU itself would not notice that a
 * port is in use: it sets SO_REUSEPORT for a while, which the kernel remembers for a port that was
 * restored before.
 */
static int set_port_options(int fd, const struct port_request *request)
{
    int r = 0;

    if (!network_address_is_ipv4(&request->address))
        r = set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, request->v6_only);
    if (r == 0 && request->exact && (request->type == SOCK_STREAM || request->reuse_address))
        r = set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
    if (r == 0 && request->freebind)
        r = set_option(fd, IPPROTO_IP, IP_FREEBIND, 1);
    if (r == 0 && request->exact && request->reuse_port)
        r = set_option(fd, SOL_SOCKET, SO_REUSEPORT, 1);
    return r;
}

static int bind_port(const struct port_request *request, uint16_t port, int *ret_fd)
{
    CLEANUP(close_fd) int fd = -1;
    union any_address address;
    socklen_t length = fill_address(request, port, &address);
    int r;

    fd = socket(address.plain.sa_family, request->type | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -errno;
    r = set_port_options(fd, request);
    if (r == 0 && bind(fd, &address.plain, length) < 0)
        r = -errno;
    /* With this option CRIU can bind to the same port. It is set after bind(2), so that the call
     * above fails for a port that others use. */
    if (r == 0)
        r = set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
    if (r == 0)
        *ret_fd = steal_fd(&fd);
    return r;
}

static int read_port(int fd, uint16_t *ret_port)
{
    union any_address address = {0};
    socklen_t length = sizeof address;

    if (getsockname(fd, &address.plain, &length) < 0)
        return -errno;
    *ret_port =
        ntohs(address.plain.sa_family == AF_INET ? address.v4.sin_port : address.v6.sin6_port);
    return 0;
}

static int add_reserved_socket(struct port_reservation *reservation, int *fd)
{
    /* The array doubles, so it is full when the count is 0 or a power of two. */
    if ((reservation->count & (reservation->count - 1)) == 0) {
        size_t capacity = reservation->count ? 2 * reservation->count : 1;
        int *grown = realloc(reservation->sockets, capacity * sizeof *grown);

        if (!grown)
            return -ENOMEM;
        reservation->sockets = grown;
    }
    reservation->sockets[reservation->count++] = steal_fd(fd);
    return 0;
}

int port_reservation_add(const struct port_request *request, uint16_t *ret_port, void *context)
{
    CLEANUP(close_fd) int fd = -1;
    uint16_t port = 0;
    int r = bind_port(request, request->port, &fd);

    /* An exact port is only tested: its socket is closed on return. */
    if (request->exact) {
        if (r == 0)
            *ret_port = request->port;
        return r;
    }
    if (r == -EADDRINUSE && request->port)
        r = bind_port(request, 0, &fd);
    if (r == 0)
        r = read_port(fd, &port);
    if (r == 0)
        r = add_reserved_socket(context, &fd);
    if (r == 0)
        *ret_port = port;
    return r;
}

void port_reservation_done(struct port_reservation *reservation)
{
    for (size_t i = 0; i < reservation->count; i++)
        close_fd(&reservation->sockets[i]);
    free(reservation->sockets);
    *reservation = PORT_RESERVATION_INIT;
}
