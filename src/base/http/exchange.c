/* SPDX-License-Identifier: Apache-2.0 */
#include "base/http/exchange.h"

#include <assert.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "base/basic/bundle.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"

#define CONNECT_MSEC 10000L

enum {
    /* A watch of the API server can be silent for minutes. Keep-alive probes reveal that the peer
     * is gone; TCP_USER_TIMEOUT does so while sent data is not acknowledged. */
    ALIVE_IDLE_SEC = 15,
    ALIVE_INTERVAL_SEC = 5,
    ALIVE_TRIES = 3,
    UNACKNOWLEDGED_MSEC = 30000,
};

static int set_socket_options(void *context, curl_socket_t socket, curlsocktype purpose)
{
    static const struct {
        int name, value;
    } options[] = {{TCP_KEEPIDLE, ALIVE_IDLE_SEC},
                   {TCP_KEEPINTVL, ALIVE_INTERVAL_SEC},
                   {TCP_KEEPCNT, ALIVE_TRIES},
                   {TCP_USER_TIMEOUT, UNACKNOWLEDGED_MSEC},
                   {TCP_NODELAY, 1}};
    int on = 1;

    (void)context;
    (void)purpose;
    (void)setsockopt(socket, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++)
        (void)setsockopt(socket, IPPROTO_TCP, options[i].name, &options[i].value, sizeof(int));
    return CURL_SOCKOPT_OK;
}

static curl_socket_t duplicate_connection(void *context, curlsocktype purpose,
                                          struct curl_sockaddr *address)
{
    const struct http_client *client = context;
    int fd = fd_duplicate(*client->server.connection, 0);

    (void)purpose;
    (void)address;
    return fd < 0 ? CURL_SOCKET_BAD : fd;
}

static int skip_connect(void *context, curl_socket_t socket, curlsocktype purpose)
{
    (void)context;
    (void)socket;
    (void)purpose;
    return CURL_SOCKOPT_ALREADY_CONNECTED;
}

static bool set_connection(struct http_exchange *exchange)
{
    CURL *easy = exchange->easy;

    if (!exchange->client->server.connection)
        return !curl_easy_setopt(easy, CURLOPT_SOCKOPTFUNCTION, set_socket_options);
    return !curl_easy_setopt(easy, CURLOPT_OPENSOCKETFUNCTION, duplicate_connection) &&
           !curl_easy_setopt(easy, CURLOPT_OPENSOCKETDATA, exchange->client) &&
           !curl_easy_setopt(easy, CURLOPT_SOCKOPTFUNCTION, skip_connect);
}

static bool add_headers(struct http_exchange *exchange, const struct http_request *request)
{
    for (const struct http_header *header = request->headers; header && header->name; header++) {
        CLEANUP(free_ptr) char *line = text_format("%s: %s", header->name, header->value);

        assert(!strpbrk(line, "\r\n"));
        if (!http_list_append(&exchange->headers, line))
            return false;
    }
    /* curl would send "Expect: 100-continue" with a large body and wait for the answer. An empty
     * header prevents that. */
    return !request->body.data || http_list_append(&exchange->headers, "Expect:");
}

static bool set_blob(CURL *easy, CURLoption option, const char *text)
{
    struct curl_blob blob = {.data = (void *)(uintptr_t)text, /* only read */
                             .len = strlen(text),
                             .flags = CURL_BLOB_COPY};

    return !curl_easy_setopt(easy, option, &blob);
}

/* Sets a certificate or key that is either a file or PEM data. */
static bool set_pem(CURL *easy, const char *file, CURLoption file_option, const char *data,
                    CURLoption data_option)
{
    if (data)
        return set_blob(easy, data_option, data);
    return !file || !curl_easy_setopt(easy, file_option, file);
}

static bool set_trust(CURL *easy, const struct http_server *server)
{
    bool good = true;

    /* Without clearing CURLOPT_CAPATH, curl would also trust the authorities of the system. */
    if (server->ca_data || server->ca_file)
        good = !curl_easy_setopt(easy, CURLOPT_CAPATH, NULL) &&
               set_pem(easy, server->ca_file, CURLOPT_CAINFO, server->ca_data, CURLOPT_CAINFO_BLOB);
    else if (bundle_authorities())
        good = !curl_easy_setopt(easy, CURLOPT_CAINFO, bundle_authorities());
#if LIBCURL_VERSION_NUM >= 0x075700
    /* The file may be renewed while this program runs. */
    good = good && !curl_easy_setopt(easy, CURLOPT_CA_CACHE_TIMEOUT, 60L);
#endif
    if (server->insecure)
        good = good && !curl_easy_setopt(easy, CURLOPT_SSL_VERIFYPEER, 0L) &&
               !curl_easy_setopt(easy, CURLOPT_SSL_VERIFYHOST, 0L);
    return good &&
           set_pem(easy, server->certificate_file, CURLOPT_SSLCERT, server->certificate_data,
                   CURLOPT_SSLCERT_BLOB) &&
           set_pem(easy, server->key_file, CURLOPT_SSLKEY, server->key_data, CURLOPT_SSLKEY_BLOB);
}

/* curl verifies the certificate against the host in the URL. If the certificate has another name,
 * that name is put into the URL, and CURLOPT_CONNECT_TO directs the connection to the real
 * server. */
static char *make_url(struct http_exchange *exchange, const char *target)
{
    const struct http_server *server = &exchange->client->server;
    const char *path = strchr(strstr(server->url, "://") + strlen("://"), '/');
    CLEANUP(free_ptr) char *to = NULL;

    if (!server->tls_server_name)
        return text_format("%s%s", server->url, target);
    to = text_format("::%s", http_resolver_server(exchange->client->resolver));
    exchange->connect_to = curl_slist_append(NULL, to);
    return text_format("https://%s%s%s", server->tls_server_name, path ? path : "", target);
}

static bool set_target(struct http_exchange *exchange, const struct http_request *request,
                       const char *address)
{
    CLEANUP(free_ptr) char *url = make_url(exchange, request->target);

    return add_headers(exchange, request) &&
           (!address || http_list_append(&exchange->addresses, address)) &&
           http_set_options(exchange->easy,
                            &(struct http_options){.url = url,
                                                   .proxy = exchange->client->server.proxy,
                                                   .headers = exchange->headers,
                                                   .addresses = exchange->addresses,
                                                   .connect_msec = CONNECT_MSEC,
                                                   .problem = exchange->problem}) &&
           !curl_easy_setopt(exchange->easy, CURLOPT_CONNECT_TO, exchange->connect_to);
}

static bool set_body(struct http_exchange *exchange, const struct http_request *request)
{
    const struct http_body *body = &request->body;
    CURL *easy = exchange->easy;
    bool good = true;

    if (body->data) {
        /* CURLOPT_POSTFIELDS does not copy the data, and curl sends it after the caller has
         * returned. */
        exchange->body = allocate(body->length + 1);
        memcpy(exchange->body, body->data, body->length);
        good = !curl_easy_setopt(easy, CURLOPT_POST, 1L) &&
               !curl_easy_setopt(easy, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)body->length) &&
               !curl_easy_setopt(easy, CURLOPT_POSTFIELDS, exchange->body);
    }
    if (!text_equal(request->method, body->data ? "POST" : "GET"))
        good = good && !curl_easy_setopt(easy, CURLOPT_CUSTOMREQUEST, request->method);
    return good;
}

int http_exchange_prepare(struct http_exchange *exchange, const struct http_request *request,
                          struct error *error)
{
    const char *address = NULL;
    /* A proxy resolves the name of the server itself. */
    int r = exchange->client->server.proxy
                ? 0
                : http_resolver_lookup(exchange->client->resolver, exchange->client->loop, &address,
                                       error);

    if (r < 0)
        return r;
    exchange->easy = curl_easy_init();
    if (!exchange->easy || !set_target(exchange, request, address) ||
        !set_body(exchange, request) || !set_trust(exchange->easy, &exchange->client->server) ||
        !set_connection(exchange))
        return error_set(error, "out-of-memory", ENOMEM, "Can't prepare a request to %s",
                         exchange->client->server.url);
    return 0;
}

static bool is_trust_failure(CURLcode result)
{
    return result == CURLE_PEER_FAILED_VERIFICATION || result == CURLE_SSL_CACERT_BADFILE ||
           result == CURLE_SSL_CERTPROBLEM || result == CURLE_SSL_ISSUER_ERROR;
}

void http_exchange_explain(const struct http_exchange *exchange, CURLcode result,
                           struct error *error)
{
    const struct http_server *server = &exchange->client->server;
    const struct http_codes *codes = server->codes;
    const char *url = server->url;
    CLEANUP(free_ptr) char *problem = http_problem_text(result, exchange->problem);
    long number = 0;

    (void)curl_easy_getinfo(exchange->easy, CURLINFO_OS_ERRNO, &number);
    /* The server may have another address by now: the next request resolves its name again. */
    http_resolver_forget(exchange->client->resolver);
    if (is_trust_failure(result)) {
        (void)error_set(error, codes->untrusted, 0,
                        "Can't establish a trusted connection to %s: %s", url, problem);
        return;
    }
    if (result == CURLE_OPERATION_TIMEDOUT) {
        (void)error_set(error, codes->timeout, 0, "%s does not answer: %s", url, problem);
        return;
    }
    if (result == CURLE_OUT_OF_MEMORY) {
        (void)error_set(error, "out-of-memory", ENOMEM, "Can't send a request to %s", url);
        return;
    }
    if (result == CURLE_WEIRD_SERVER_REPLY || result == CURLE_BAD_CONTENT_ENCODING ||
        result == CURLE_UNSUPPORTED_PROTOCOL) {
        (void)error_set(error, codes->protocol, 0,
                        "The server at %s does not answer like an %s: %s", url, server->kind,
                        problem);
        return;
    }
    (void)error_set(error, codes->unreachable, 0, "Can't reach %s: %s", url, problem);
    if (error && number > 0)
        error->number = (int)number;
}
