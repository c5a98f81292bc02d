/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits the connections to a server. Anybody on the network may connect, and the kubelet restarts
 * a container that does not answer its probes. Therefore some connections always remain free: when
 * few are left, the client with the most connections loses one.
 */
#pragma once

#include <microhttpd.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    HTTP_CONNECTIONS_MAXIMUM = 64,
    HTTP_CONNECTIONS_SPARE = 8, /* kept free, because libmicrohttpd closes connections with delay */
    HTTP_CONNECTIONS_WAITING = 32 /* may wait for the result of an operation at the same time */
};

struct http_connection;

struct http_connections {
    struct http_connection *list[HTTP_CONNECTIONS_MAXIMUM];
    size_t count;
    bool queues; /* none is kept free: at the limit, further clients wait in the kernel's queue */
};

/* Registers a new connection, and closes another one if few are left. NULL: the maximum is reached.
 * The caller calls http_connection_free() once libmicrohttpd has closed the connection. */
struct http_connection *http_connection_new(struct http_connections *connections,
                                            struct MHD_Connection *connection, uint64_t now_usec);
void http_connection_free(struct http_connections *connections, struct http_connection *connection);

/* Marks a connection whose request is complete and waits for a result. It has no time limit and is
 * not closed to free others. False: too many connections wait already. */
bool http_connection_wait(struct http_connections *connections, struct http_connection *connection);

/* Marks a connection whose request was answered. The time limit for the next request begins. */
void http_connection_answered(struct http_connection *connection, uint64_t now_usec);

/* Resumes all suspended connections. With any of those, MHD_stop_daemon() aborts the program. */
void http_connections_resume_all(struct http_connections *connections);

/* Closes connections that did not send a complete request in time. This includes clients that send
 * it very slowly, which the timeout of libmicrohttpd does not catch. */
void http_connections_expire(struct http_connections *connections, uint64_t now_usec);
