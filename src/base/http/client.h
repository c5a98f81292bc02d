/* SPDX-License-Identifier: Apache-2.0 */
/* A client for one HTTP server, based on libcurl. It runs in the caller's loop without threads, and
 * blocks only to resolve the name of the server (base/http/resolve.h). It does not follow
 * redirects. base/http/curl-shared.h compares it with the client for stores. */
#pragma once

#include "base/http/transport.h"
#include "base/loop/loop.h"

/* The error codes of a client. Each service has its own, so that the catalogue can give specific
 * advice. */
struct http_codes {
    const char *unreachable; /* can't resolve the name, can't connect, or lost the connection */
    const char *untrusted;   /* TLS can't verify the server, or a certificate is unusable */
    const char *timeout;     /* the answer is incomplete when the time limit ends */
    const char *too_large;   /* the receiver refuses more data */
    const char *protocol;    /* the server does not use HTTP */
};

/* The strings remain the caller's and have to stay valid as long as the client. */
struct http_server {
    const char *url;  /* "https://10.0.0.1:6443", optionally with a path; no slash at the end */
    const char *kind; /* for messages: "API server" */
    const struct http_codes *codes;

    const char *tls_server_name; /* NULL: the host of `url` */
    const char *proxy; /* its URL, which NO_PROXY does not override; "": none; NULL: as the
                          environment says */
    bool insecure;     /* do not verify the certificate of the server */

    /* Certificate authority, client certificate and key: each is the path of a file or PEM data, or
     * NULL. The default are the authorities that this machine trusts. */
    const char *ca_file, *ca_data;
    const char *certificate_file, *certificate_data;
    const char *key_file, *key_data;

    /* A connected socket, for a single request; NULL: the client connects. It uses a duplicate.
     * libcurl 7.88 calls connect(2) all the same, which the caller has to let succeed. */
    const int *connection;

    unsigned at_once; /* maximum number of simultaneous requests; further ones wait. 0: 16 */
};

/* Creates a client. The caller frees it with `ret->ops->free(ret->self)`. "out-of-memory" */
int http_client_new(struct loop *loop, const struct http_server *server, struct http_transport *ret,
                    struct error *error);

/* Loads libcurl now instead of when the first client is created. For programs that enter another
 * mount namespace, in which the library does not exist. */
void http_library_load(void);

/* Tries the same, and returns whether libcurl is loaded. All other functions end the program if it
 * is missing. */
bool http_library_try_load(void);
