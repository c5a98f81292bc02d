/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/sockets/orphans.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <net/if.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>

#include "base/basic/cleanup.h"
#include "host/criu/sockets/image.h"

struct diag_request {
    struct nlmsghdr header;
    struct inet_diag_req_v2 socket;
};

enum connection_end { END_MISSING, END_ORPHAN, END_IN_USE };

/* Looks up one end of a connection. For an orphan, `ret_abort` is the request that aborts it. */
static enum connection_end find_connection_end(int netlink, unsigned interface,
                                               const struct network_endpoint *local,
                                               const struct network_endpoint *remote,
                                               struct diag_request *ret_abort)
{
    /* The kernel finds sockets of both families by IPv4 addresses. */
    const size_t skipped = network_address_is_ipv4(&local->address) ? 12 : 0;
    struct diag_request request = {
        .header = {.nlmsg_len = sizeof request,
                   .nlmsg_type = SOCK_DIAG_BY_FAMILY,
                   .nlmsg_flags = NLM_F_REQUEST},
        .socket = {.sdiag_family = skipped ? AF_INET : AF_INET6,
                   .sdiag_protocol = IPPROTO_TCP,
                   .id = {.idiag_sport = htons(local->port),
                          .idiag_dport = htons(remote->port),
                          .idiag_if = interface,
                          .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}}},
    };
    struct {
        struct nlmsghdr header;
        struct inet_diag_msg socket;
    } reply;

    memcpy(request.socket.id.idiag_src, local->address.bytes + skipped,
           sizeof local->address.bytes - skipped);
    memcpy(request.socket.id.idiag_dst, remote->address.bytes + skipped,
           sizeof remote->address.bytes - skipped);
    /* Without such a connection, the kernel answers with the listener of the port. */
    if (send(netlink, &request, sizeof request, 0) < 0 ||
        recv(netlink, &reply, sizeof reply, MSG_DONTWAIT) != sizeof reply ||
        reply.header.nlmsg_type != SOCK_DIAG_BY_FAMILY ||
        reply.socket.idiag_state == SAVED_LISTENING)
        return END_MISSING;
    /* A connection that waits for accept(2) has no inode either. */
    if (reply.socket.idiag_inode != 0 || reply.socket.idiag_state == SAVED_ESTABLISHED ||
        reply.socket.idiag_state == SAVED_CLOSE_WAIT)
        return END_IN_USE;
    /* With the cookie, the request can't hit a newer socket with the same addresses. */
    memcpy(request.socket.id.idiag_cookie, reply.socket.id.idiag_cookie,
           sizeof reply.socket.id.idiag_cookie);
    request.header.nlmsg_type = SOCK_DESTROY;
    *ret_abort = request;
    return END_ORPHAN;
}

static void abort_if_orphaned(const struct saved_socket *saved)
{
    CLEANUP(close_fd) int netlink = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    const char *device = saved->entry->inet_socket->options->device;
    unsigned interface = device ? if_nametoindex(device) : 0;
    struct diag_request abort_near, abort_far;
    enum connection_end near =
        find_connection_end(netlink, interface, &saved->local, &saved->remote, &abort_near);
    enum connection_end far =
        find_connection_end(netlink, interface, &saved->remote, &saved->local, &abort_far);

    /* An orphan at the far end alone may still have data for the restored process. */
    if (near == END_ORPHAN && far != END_IN_USE)
        (void)send(netlink, &abort_near, sizeof abort_near, 0);
}

void orphaned_connections_abort(int images)
{
    CLEANUP(saved_sockets_done) struct saved_sockets saved = SAVED_SOCKETS_INIT;

    if (saved_sockets_read(images, &saved, NULL) < 0)
        return;
    for (size_t i = 0; i < saved.count; i++) {
        const struct saved_socket *socket = &saved.sockets[i];

        if (socket->role == ROLE_INSIDE ||
            (socket->role == ROLE_FOREIGN &&
             (network_address_is_loopback(&socket->remote.address) ||
              network_address_equal(&socket->local.address, &socket->remote.address))))
            abort_if_orphaned(socket);
    }
}
