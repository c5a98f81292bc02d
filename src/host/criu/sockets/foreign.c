/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Closes connections whose peer is not restored. To the program, such a connection must look like
 * one whose peer was lost, on the same descriptor.
 *
 * It is restored as it was, but between two ports of the loopback device, and nothing listens on
 * the remote one. The kernel answers the first packet of the restored socket with a reset. An
 * established connection sends that packet when it leaves repair mode: a window probe, which tcp(7)
 * does not mention (tcp_send_window_probe in net/ipv4/tcp_output.c). So the program finds the error
 * as soon as it runs. Data that was received and not read can still be read.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "host/criu/sockets/steps.h"

enum { SHUT_DOWN_BOTH = 3, WINDOW_LEAST = 65535, NOBODYS_PORT = 1 };

struct closing {
    const struct network_plan *plan;
    int images, output;
    /* Ports of the loopback addresses on which nothing listens; 0: none chosen yet. */
    uint16_t dead4, dead6;
    uint16_t counter;
};

/* Reserves any port of `address`; returns 0 when that is not possible. */
static uint16_t reserve_any_port(const struct network_plan *plan,
                                 const struct network_address *address)
{
    struct port_request request = {.type = SOCK_STREAM, .address = *address, .v6_only = true};
    uint16_t port = 0;

    if (!plan->reserve || plan->reserve(&request, &port, plan->context) < 0)
        return 0;
    return port;
}

static uint16_t find_dead_port(struct closing *closing, const struct network_address *address)
{
    uint16_t *port = network_address_is_ipv4(address) ? &closing->dead4 : &closing->dead6;

    if (*port == 0)
        *port = reserve_any_port(closing->plan, address);
    if (*port == 0)
        *port = NOBODYS_PORT;
    return *port;
}

static void connect_to_dead_port(struct closing *closing, struct saved_socket *socket)
{
    struct network_address loopback = network_address_loopback(&socket->local.address);

    /* The kernel chooses the local port when CRIU binds the socket, and releases it with the
     * reset. */
    socket->local = (struct network_endpoint){.address = loopback};
    socket->remote =
        (struct network_endpoint){.address = loopback, .port = find_dead_port(closing, &loopback)};
}

/* The same for sockets to which CRIU sends a packet in the name of the peer: it has to know the
 * local port. */
static void connect_from_known_port(struct closing *closing, struct saved_socket *socket)
{
    uint16_t old = socket->local.port, port;

    connect_to_dead_port(closing, socket);
    port = reserve_any_port(closing->plan, &socket->local.address);
    socket->local.port = port ? port : old;
    if (port)
        return;
    /* If none can be reserved, the socket keeps its port, and the remote port is a different one
     * each time, so that the connections are distinct. */
    do {
        closing->counter = closing->counter == UINT16_MAX ? 1 : closing->counter + 1;
    } while (closing->counter == old);
    socket->remote.port = closing->counter;
}

static void replace_by_closed_socket(struct saved_socket *socket)
{
    Criu__InetSocket *inet = saved_inet(socket);

    /* Without the image of a stream CRIU can't restore a connection. The socket becomes one that
     * was shut down: reading returns the end of the file, and writing fails with EPIPE. */
    inet->state = SAVED_CLOSED;
    inet->has_shutdown = 1;
    inet->shutdown = SHUT_DOWN_BOTH;
    socket->local = (struct network_endpoint){.address = socket->local.address};
    socket->remote = (struct network_endpoint){.address = socket->remote.address};
    /* Both addresses become wildcards. An IPv4 address keeps its prefix ::ffff:, and so its
     * family. */
    memset(socket->local.address.bytes + 12, 0, 4);
    memset(socket->remote.address.bytes + 12, 0, 4);
    if (!network_address_is_ipv4(&socket->local.address))
        socket->local.address = socket->remote.address = (struct network_address){0};
}

/* If the peer had closed its side, the program reads to the end of the data. All other connections
 * are reset. */
static void choose_closed_state(struct closing *closing, struct saved_socket *socket)
{
    Criu__InetSocket *inet = saved_inet(socket);

    switch (inet->state) {
    case SAVED_FIN_WAIT1:
    /* Only an established connection is reset at once; both directions are closed then. */
    case SAVED_FIN_WAIT2:
        inet->state = SAVED_ESTABLISHED;
        inet->has_shutdown = 0;
        connect_to_dead_port(closing, socket);
        break;
    case SAVED_CLOSING: /* the program has to read the end of the peer's data first */
        inet->state = SAVED_LAST_ACK;
        connect_from_known_port(closing, socket);
        break;
    case SAVED_CLOSE_WAIT:
    case SAVED_LAST_ACK:
        connect_from_known_port(closing, socket);
        break;
    default:
        connect_to_dead_port(closing, socket);
        break;
    }
}

/* Drops data that was to be sent. */
static void empty_stream(Criu__TcpStream *stream, uint32_t state)
{
    /* The data has no receiver any more, and CRIU must not send it during the restore. */
    stream->send_length = 0;
    stream->has_unsent_length = 1;
    stream->unsent_length = 0;
    if (state == SAVED_SYN_SENT)
        stream->receive_length = 0;
    if (!stream->has_send_window || !stream->has_maximum_window)
        return;
    /* If the peer had no room for data, a connection in the state last-ack would wait with its last
     * packet, and never be reset. */
    if (stream->send_window < WINDOW_LEAST)
        stream->send_window = WINDOW_LEAST;
    if (stream->maximum_window < stream->send_window)
        stream->maximum_window = stream->send_window;
}

static int close_stream(struct closing *closing, struct saved_socket *socket, struct error *error)
{
    Criu__InetSocket *inet = saved_inet(socket);
    CLEANUP(free_ptr) char *image = NULL;
    Criu__TcpStream *stream = NULL;
    const char *received = NULL;
    int r = saved_stream_read(closing->images, inet->inode, &stream, &image, &received, error);

    if (r == -ENOENT) {
        replace_by_closed_socket(socket);
        return 0;
    }
    if (r < 0)
        return r;
    choose_closed_state(closing, socket);
    empty_stream(stream, inet->state);
    r = saved_stream_write(closing->output, inet->inode, stream, received, error);
    criu__tcp_stream__free_unpacked(stream, NULL);
    return r;
}

static int close_socket(struct closing *closing, struct saved_socket *socket, struct error *error)
{
    Criu__InetSocket *inet = saved_inet(socket);
    int r = 0;

    /* Only the loopback device answers with a reset. */
    free(inet->options->device);
    inet->options->device = NULL;
    free(inet->device);
    inet->device = NULL;
    if (inet->state == SAVED_CLOSED)
        replace_by_closed_socket(socket);
    else
        r = close_stream(closing, socket, error);
    saved_socket_store(socket);
    socket->changed = true;
    return r;
}

static int refuse_connection(const struct saved_socket *socket, struct error *error)
{
    CLEANUP(free_ptr) char *local = network_endpoint_text(&socket->local);
    CLEANUP(free_ptr) char *remote = network_endpoint_text(&socket->remote);

    return error_set(error, "tcp-outside", EBUSY, "Can't restore the connection from %s to %s",
                     local, remote);
}

int network_close_foreign(struct saved_sockets *saved, int images, int output,
                          const struct network_plan *plan, struct network_summary *summary,
                          struct error *error)
{
    struct closing closing = {.plan = plan, .images = images, .output = output};
    int r = 0;

    for (size_t i = 0; i < saved->count && r == 0; i++) {
        struct saved_socket *socket = &saved->sockets[i];

        if (socket->role == ROLE_INSIDE)
            summary->inside++;
        if (saved_socket_is_listed(socket, plan->dispensable)) {
            r = close_socket(&closing, socket, error);
            continue;
        }
        if (socket->role != ROLE_FOREIGN || plan->foreign == FOREIGN_KEEP)
            continue;
        summary->closed += saved_inet(socket)->state != SAVED_CLOSED;
        r = plan->foreign == FOREIGN_REFUSE ? refuse_connection(socket, error)
                                            : close_socket(&closing, socket, error);
    }
    return r;
}
