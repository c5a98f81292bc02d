/* SPDX-License-Identifier: Apache-2.0 */
/* Internal structures of the HTTP client, and the translation of requests and results for
 * libcurl. */
#pragma once

#include "base/http/client.h"
#include "base/http/curl-shared.h"
#include "base/http/resolve.h"

struct http_client {
    struct loop *loop;
    struct http_server server;
    struct http_resolver *resolver;
    CURLM *multi;
    struct loop_source *timer;    /* set by curl */
    struct loop_source *deferred; /* what has to wait until curl is not running */
    struct http_exchange *exchanges;
    unsigned running; /* exchanges that count towards the limit: added to curl and not a stream */
};

struct http_exchange {
    struct http_client *client;
    struct http_exchange *next, *previous;
    struct http_receiver receiver;
    CURL *easy;
    struct curl_slist *headers, *addresses, *connect_to;
    char *body;
    bool stream;
    bool added;          /* to the multi handle of curl */
    bool finished;       /* has ended or could not start; `error` is empty on success */
    bool cancelled;      /* will be freed without a call of the receiver */
    bool head_delivered; /* the receiver has got it */
    uint64_t started_usec, last_byte_usec;
    unsigned timeout_msec, silence_msec;
    struct loop_source *timer;
    struct error error;
    char problem[CURL_ERROR_SIZE];
};

/* Creates the curl handle of an exchange and sets its options, except for the callbacks. The error
 * is the client's "unreachable" code if the name of the server can't be resolved, or
 * "out-of-memory". */
int http_exchange_prepare(struct http_exchange *exchange, const struct http_request *request,
                          struct error *error);

/* Converts a result of curl other than CURLE_OK to an error. */
void http_exchange_explain(const struct http_exchange *exchange, CURLcode result,
                           struct error *error);
