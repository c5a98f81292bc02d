/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface for requests to a server. It is implemented by the HTTP client (base/http/client.h)
 * and by simulated servers in tests. Everything runs in one loop.
 *
 * The transport does not interpret requests. The caller creates all headers, such as those for
 * credentials, signatures, ranges and content types.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "base/basic/error.h"

struct http_header {
    const char *name, *value; /* must not contain line breaks */
};

struct http_body {
    const char *data; /* NULL: none */
    size_t length;
};

/* The transport copies everything that it needs after `start` has returned. */
struct http_request {
    const char *method;
    const char *target;                /* path and query, encoded */
    const struct http_header *headers; /* the last one has the name NULL; NULL: no headers */
    struct http_body body;
    unsigned timeout_msec; /* time limit for the complete answer; 0: no limit */
    unsigned silence_msec; /* time limit between two pieces of the answer; 0: no limit */
    bool stream; /* the answer continues for a long time: the request does not count towards the
                    limit of simultaneous requests */
};

/* The header of an answer. */
struct http_head {
    int status;
    unsigned retry_after_msec; /* from "Retry-After"; 0: not present */
};

/* Receives an answer: `head`, then `data` for each piece of the body, then `end`. Each function may
 * cancel the exchange, but must not free the transport. */
struct http_receiver {
    void (*head)(const struct http_head *head, void *context);

    /* Receives a piece of the body. Returns 0 to continue. A negative result aborts the exchange:
     * `end` gets the error for an answer that is too large, unless the function has cancelled the
     * exchange. Positive results are reserved. */
    int (*data)(const char *data, size_t length, void *context);

    /* The exchange has ended. `error` is NULL if the answer is complete. Never called from within
     * `start`. */
    void (*end)(const struct error *error, void *context);
    void *context;
};

struct http_transport_ops {
    int (*start)(void *transport, const struct http_request *request,
                 const struct http_receiver *receiver, void **ret_exchange, struct error *error);

    /* Aborts an exchange that has not ended. No function of the receiver is called any more. */
    void (*cancel)(void *transport, void *exchange);

    void (*free)(void *transport);
};

struct http_transport {
    const struct http_transport_ops *ops;
    void *self;
};
