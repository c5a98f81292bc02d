/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An HTTP server for probes, metrics and small APIs, based on libmicrohttpd. It runs in the
 * caller's loop without threads, and keeps connections free for probes (base/http/connections.h).
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "base/basic/error.h"
#include "base/loop/loop.h"

struct http_listener;
struct MHD_Connection;

/* The functions that the server calls for each request, in this order. */
struct http_handler {
    /* A request begins. Returns a pointer for the other functions; never NULL. */
    void *(*begin)(struct MHD_Connection *connection, const char *method, const char *path,
                   void *context);

    /* Receives a piece of the body. */
    void (*data)(void *request, const char *data, size_t length);

    /* The request is complete. The function either calls http_answer(), or postpones the answer
     * with http_listener_suspend() and is called again after http_listener_resume(). Returns 0 or
     * -EIO. */
    int (*answer)(void *request);

    /* The answer was sent, or the connection was lost. Frees the request. */
    void (*end)(void *request);
};

struct http_listener_options {
    struct loop *loop;
    const char *address;    /* see http_parse_address(); need not stay valid */
    const char *error_code; /* code of all errors, such as "agent-listen" */
    const struct http_handler *handler;
    void *context;
    const char *private_key, *certificate; /* for TLS, in PEM; have to stay valid. NULL: no TLS */
    bool queues; /* for bursts of short requests, where no probes come: at the limit of connections,
                    further clients wait, and none loses its connection */
};

/* Creates a server that accepts connections as soon as the loop runs. */
int http_listener_new(const struct http_listener_options *options, struct http_listener **ret,
                      struct error *error);
void http_listener_free(struct http_listener *server); /* NULL is accepted */

/* Postpones the answer to a complete request, without a time limit. False: too many requests wait
 * already. */
bool http_listener_suspend(struct http_listener *server, struct MHD_Connection *connection);
void http_listener_resume(struct http_listener *server, struct MHD_Connection *connection);

/* Answers a request. Takes ownership of `text`, which has to come from malloc(3); NULL: an empty
 * answer. Returns 0 or -EIO. */
int http_answer(struct MHD_Connection *connection, unsigned status, const char *content_type,
                char *text);

/* The same, and closes the connection after the answer. */
int http_answer_last(struct MHD_Connection *connection, unsigned status, const char *content_type,
                     char *text);

/* Parses "HOST:PORT", ":PORT" or "[IPV6]:PORT". `ret_host` is NULL for ":PORT", which means all
 * IPv4 and IPv6 addresses; the caller frees it. Returns 0 or -EINVAL. */
int http_parse_address(const char *text, char **ret_host, int *ret_port);
