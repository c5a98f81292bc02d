/* SPDX-License-Identifier: Apache-2.0 */
/* The options of libcurl for a request. */
#include <errno.h>
#include <fcntl.h>
#include <openssl/ssl.h>
#include <string.h>

#include "programs/transfer/wire/call.h"

enum {
    BUFFER_BYTES = 256 << 10,
    /* Three full records of TLS 1.3 with their alignment. Before each record, OpenSSL moves the
     * rest of its buffer to the front, so a larger one costs more than it saves. */
    READ_AHEAD_BYTES = 3 * (16384 + 22) + 3,
    EXPECT_LEAST_BYTES = 1 << 20,
    LOCAL_CONNECT_MSEC = 1000,
    LOCAL_TOTAL_MSEC = 5000,
    CONNECT_LEAST_MSEC = 1000,
    CONNECT_SHARE = 5,     /* of the time limit of a job */
    IDLE_SECONDS = 15,     /* S3 closes a connection after 20, and some routers forget it */
    LIFETIME_SECONDS = 60, /* new connections also go to the addresses that were found since */
};

static bool headers_are_lines(const char *const *headers)
{
    for (; headers && *headers; headers++) {
        if (strpbrk(*headers, "\r\n"))
            return false;
    }
    return true;
}

/* "Expect" costs a round trip. It pays only with a server that refuses a large body by closing the
 * connection, which can destroy its answer. */
static bool add_request_headers(struct wire_call *call)
{
    bool expect = call->length >= EXPECT_LEAST_BYTES && call->wire->network->upload_broke;

    for (const char *const *header = call->request->headers; header && *header; header++) {
        if (!http_list_append(&call->header_list, *header))
            return false;
    }
    return http_list_append(&call->header_list, expect ? "Expect: 100-continue" : "Expect:");
}

static bool set_method(const struct wire_call *call)
{
    const char *method = call->request->method;
    CURL *easy = call->easy;

    if (text_equal(method, "HEAD"))
        return !curl_easy_setopt(easy, CURLOPT_NOBODY, 1L);
    if (curl_easy_setopt(easy, CURLOPT_CUSTOMREQUEST, method))
        return false;
    if (call->length == 0 && (text_equal(method, "GET") || text_equal(method, "DELETE")))
        return true;
    /* Also for POST: this way libcurl sends the length, and adds no Content-Type. */
    return !curl_easy_setopt(easy, CURLOPT_UPLOAD, 1L) &&
           !curl_easy_setopt(easy, CURLOPT_INFILESIZE_LARGE, (curl_off_t)call->length) &&
           !curl_easy_setopt(easy, CURLOPT_UPLOAD_BUFFERSIZE, (long)BUFFER_BYTES);
}

static CURLcode prepare_tls(CURL *easy, void *tls, void *context)
{
    const struct wire_call *call = context;

    (void)easy;
    /* Without this OpenSSL needs two system calls for each record of 16 KiB. */
    if (!call->route->proxy) {
        (void)SSL_CTX_set_read_ahead(tls, 1);
        SSL_CTX_set_default_read_buffer_len(tls, READ_AHEAD_BYTES);
    }
    /* libcurl changes the ordinary store of a context, but not this one. */
    return SSL_CTX_set1_verify_cert_store(tls, call->authorities) == 1 ? CURLE_OK
                                                                       : CURLE_OUT_OF_MEMORY;
}

static bool set_tls(struct wire_call *call)
{
    const char *pem = call->request->identity;
    struct curl_blob identity = {(void *)pem, pem ? strlen(pem) : 0, CURL_BLOB_COPY};
    CURL *easy = call->easy;

    return !curl_easy_setopt(easy, CURLOPT_CAINFO, NULL) &&
           !curl_easy_setopt(easy, CURLOPT_PROXY_CAINFO, NULL) &&
           !curl_easy_setopt(easy, CURLOPT_SSL_CTX_FUNCTION, prepare_tls) &&
           !curl_easy_setopt(easy, CURLOPT_SSL_CTX_DATA, call) &&
           !curl_easy_setopt(easy, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2) &&
           !curl_easy_setopt(easy, CURLOPT_SSLCERT_BLOB, pem ? &identity : NULL) &&
           !curl_easy_setopt(easy, CURLOPT_SSLKEY_BLOB, pem ? &identity : NULL);
}

/* Credential helpers must not inherit connections. */
static curl_socket_t open_connection(void *context, curlsocktype purpose,
                                     struct curl_sockaddr *address)
{
    (void)context;
    (void)purpose;
    return socket(address->family, address->socktype | SOCK_CLOEXEC, address->protocol);
}

static long connect_limit_msec(const struct wire_call *call)
{
    long msec = (long)(call->wire->network->settings.timeout_usec / 1000 / CONNECT_SHARE);

    if (call->request->local)
        return LOCAL_CONNECT_MSEC;
    return msec < CONNECT_LEAST_MSEC ? CONNECT_LEAST_MSEC : msec;
}

static int add_addresses(struct wire_call *call, const char *name, const char *port,
                         struct address_choice *ret_choice, struct error *error)
{
    CLEANUP(free_ptr) char *line = NULL;
    int r = address_book_choose(call->wire->network->addresses, name, ret_choice, error);

    if (r < 0)
        return r;
    line = text_format("%s:%s:%s", name, port, ret_choice->list);
    return http_list_append(&call->resolve_list, line)
               ? 0
               : error_set(error, "out-of-memory", ENOMEM, "libcurl failed");
}

/* Gives libcurl the addresses of all names that it would resolve. */
static int resolve_names(struct wire_call *call, struct error *error)
{
    CLEANUP(address_choice_done) struct address_choice behind_proxy = ADDRESS_CHOICE_INIT;
    const struct route *route = call->route;
    int r = route->peer_is_named
                ? add_addresses(call, route->peer, route->peer_port, &call->choice, error)
                : 0;

    if (r < 0 && route->proxy)
        return error_wrap(error, r, "The proxy in %s", route->proxy_variable);
    if (r == 0 && route->proxy_needs_address)
        r = add_addresses(call, route->host, route->port, &behind_proxy, error);
    return r;
}

static bool set_http(struct wire_call *call)
{
    const char *proxy = call->route->proxy;
    const struct http_options options = {.url = call->request->url,
                                         .proxy = proxy ? proxy : "",
                                         .headers = call->header_list,
                                         .addresses = call->resolve_list,
                                         .connect_msec = connect_limit_msec(call),
                                         .problem = call->problem};
    long total_msec = call->request->local ? LOCAL_TOTAL_MSEC : 0;
    CURL *easy = call->easy;

    return http_set_options(easy, &options) && !curl_easy_setopt(easy, CURLOPT_PATH_AS_IS, 1L) &&
           !curl_easy_setopt(easy, CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L) &&
           !curl_easy_setopt(easy, CURLOPT_OPENSOCKETFUNCTION, open_connection) &&
           !curl_easy_setopt(easy, CURLOPT_TIMEOUT_MS, total_msec) &&
           !curl_easy_setopt(easy, CURLOPT_MAXAGE_CONN, (long)IDLE_SECONDS) &&
           !curl_easy_setopt(easy, CURLOPT_MAXLIFETIME_CONN, (long)LIFETIME_SECONDS) &&
           !curl_easy_setopt(easy, CURLOPT_HTTP_CONTENT_DECODING, 0L) &&
           !curl_easy_setopt(easy, CURLOPT_NETRC, (long)CURL_NETRC_IGNORED) &&
           !curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L) &&
           !curl_easy_setopt(easy, CURLOPT_BUFFERSIZE, (long)BUFFER_BYTES);
}

int wire_call_configure(struct wire_call *call, struct error *error)
{
    const struct wire_request *request = call->request;
    const struct route *route = call->route;
    struct network *network = call->wire->network;
    bool tls = route->tls || (route->proxy && strncasecmp(route->proxy, "https:", 6) == 0);
    int r = 0;

    if (!headers_are_lines(request->headers))
        return error_set(error, "store-credentials", EINVAL, "A token or key has a line break");
    if (tls)
        r = trust_find(network->trust, request->authorities, &call->authorities,
                       &call->all_authorities, error);
    if (r == 0)
        r = resolve_names(call, error);
    if (r < 0)
        return r;
    if (!add_request_headers(call) || !set_http(call) || !set_method(call) ||
        (tls && !set_tls(call)) || !wire_call_set_callbacks(call))
        return error_set(error, "out-of-memory", ENOMEM, "libcurl refuses an option");
    return 0;
}
