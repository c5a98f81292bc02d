/* SPDX-License-Identifier: Apache-2.0 */
#include "base/http/connections.h"

#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "base/basic/text.h"

enum { REQUEST_USEC = 10 * 1000000 };

/* An IPv4 address, or the first 64 bits of an IPv6 address. A host can use any number of addresses
 * in its own IPv6 network, so only the network identifies a client. */
struct client {
    unsigned char bytes[8];
};

struct http_connection {
    struct MHD_Connection *handle;
    int fd;
    struct client client;
    uint64_t since; /* time at which the connection became ready for a request */
    bool waits;     /* the request is complete and waits for its result */
    bool closing;
};

static struct client find_client_address(const struct sockaddr *address)
{
    const struct sockaddr_in *v4 = (const struct sockaddr_in *)address;
    const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *)address;
    struct client client = {{0}};

    if (address->sa_family == AF_INET)
        memcpy(client.bytes, &v4->sin_addr, sizeof v4->sin_addr);
    else if (address->sa_family == AF_INET6 && IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr))
        memcpy(client.bytes, &v6->sin6_addr.s6_addr[12], 4);
    else if (address->sa_family == AF_INET6)
        memcpy(client.bytes, v6->sin6_addr.s6_addr, sizeof client.bytes);
    return client;
}

static size_t count_connections(const struct http_connections *connections,
                                const struct client *client)
{
    size_t count = 0;

    for (size_t i = 0; i < connections->count; i++)
        count += memcmp(&connections->list[i]->client, client, sizeof *client) == 0;
    return count;
}

/* The descriptor belongs to libmicrohttpd, which closes it when it notices the end of the
 * connection. */
static void shut_down_connection(struct http_connection *connection)
{
    (void)shutdown(connection->fd, SHUT_RDWR);
    connection->closing = true;
}

/* Closes the oldest connection of the client that has the most connections. */
static void close_excess_connection(const struct http_connections *connections)
{
    struct http_connection *chosen = NULL;
    size_t most = 0;

    for (size_t i = 0; i < connections->count; i++) {
        struct http_connection *next = connections->list[i];
        size_t count = count_connections(connections, &next->client);

        if (next->waits || next->closing || count < most)
            continue;
        if (chosen && count == most && next->since >= chosen->since)
            continue;
        chosen = next;
        most = count;
    }
    if (chosen)
        shut_down_connection(chosen);
}

struct http_connection *http_connection_new(struct http_connections *connections,
                                            struct MHD_Connection *connection, uint64_t now_usec)
{
    const union MHD_ConnectionInfo *fd =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD);
    const union MHD_ConnectionInfo *address =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS);
    struct http_connection *next;

    if (!fd || !address || connections->count == HTTP_CONNECTIONS_MAXIMUM)
        return NULL;
    /* At the limit, libmicrohttpd accepts no more connections. Room is made before that, so that
     * idle clients can't lock out others, such as the kubelet with its probes. */
    if (!connections->queues &&
        connections->count >= HTTP_CONNECTIONS_MAXIMUM - HTTP_CONNECTIONS_SPARE)
        close_excess_connection(connections);
    next = allocate(sizeof *next);
    *next = (struct http_connection){.handle = connection,
                                     .fd = fd->connect_fd,
                                     .client = find_client_address(address->client_addr),
                                     .since = now_usec};
    connections->list[connections->count++] = next;
    return next;
}

void http_connection_free(struct http_connections *connections, struct http_connection *connection)
{
    for (size_t i = 0; i < connections->count; i++) {
        if (connections->list[i] == connection) {
            connections->list[i] = connections->list[--connections->count];
            break;
        }
    }
    free(connection);
}

bool http_connection_wait(struct http_connections *connections, struct http_connection *connection)
{
    size_t waiting = 0;

    for (size_t i = 0; i < connections->count; i++)
        waiting += connections->list[i]->waits;
    if (waiting >= HTTP_CONNECTIONS_WAITING)
        return false;
    connection->waits = true;
    return true;
}

void http_connection_answered(struct http_connection *connection, uint64_t now_usec)
{
    connection->waits = false;
    connection->since = now_usec;
}

void http_connections_resume_all(struct http_connections *connections)
{
    for (size_t i = 0; i < connections->count; i++) {
        struct MHD_Connection *handle = connections->list[i]->handle;
        const union MHD_ConnectionInfo *info =
            MHD_get_connection_info(handle, MHD_CONNECTION_INFO_CONNECTION_SUSPENDED);

        if (info && info->suspended)
            MHD_resume_connection(handle);
    }
}

void http_connections_expire(struct http_connections *connections, uint64_t now_usec)
{
    for (size_t i = 0; i < connections->count; i++) {
        struct http_connection *next = connections->list[i];

        if (!next->waits && !next->closing && now_usec >= next->since + REQUEST_USEC)
            shut_down_connection(next);
    }
}
