/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs libcurl's multi interface in a loop. libcurl forbids calls of its functions from within its
 * callbacks, but receivers may start and cancel requests there. Such changes are only recorded, and
 * the timer `deferred` applies them in the next round of the loop.
 */
#include "base/http/client.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/epoll.h>

#include "base/basic/text.h"
#include "base/http/exchange.h"

enum { REQUESTS_AT_ONCE = 16, CONNECTIONS_KEPT = 8 };

static void client_schedule(struct http_client *client)
{
    loop_timer_set(client->deferred, 0);
}

static uint64_t exchange_deadline(const struct http_exchange *exchange)
{
    uint64_t at = LOOP_NEVER, silent;

    if (exchange->timeout_msec > 0)
        at = exchange->started_usec + (uint64_t)exchange->timeout_msec * 1000;
    silent = exchange->last_byte_usec + (uint64_t)exchange->silence_msec * 1000;
    return exchange->silence_msec > 0 && silent < at ? silent : at;
}

static void exchange_finish(struct http_exchange *exchange)
{
    exchange->finished = true;
    client_schedule(exchange->client);
}

static void exchange_timer(struct loop_source *source, uint64_t now_usec, void *context)
{
    struct http_exchange *exchange = context;
    uint64_t at = exchange_deadline(exchange);

    if (exchange->finished)
        return;
    /* Data has arrived since the timer was set. exchange_receive() only records the time. */
    if (at > now_usec) {
        loop_timer_set(source, at);
        return;
    }
    (void)error_set(&exchange->error, exchange->client->server.codes->timeout, 0,
                    exchange->head_delivered ? "%s stopped answering" : "%s did not answer in time",
                    exchange->client->server.url);
    exchange_finish(exchange);
}

static void exchange_deliver_head(struct http_exchange *exchange)
{
    struct http_head head = {0};
    curl_off_t retry_after = 0;
    long status = 0;

    if (exchange->head_delivered)
        return;
    exchange->head_delivered = true;
    (void)curl_easy_getinfo(exchange->easy, CURLINFO_RESPONSE_CODE, &status);
    (void)curl_easy_getinfo(exchange->easy, CURLINFO_RETRY_AFTER, &retry_after);
    if (retry_after < 0 || retry_after > 3600)
        retry_after = 3600;
    head.status = (int)status;
    head.retry_after_msec = (unsigned)retry_after * 1000;
    exchange->receiver.head(&head, exchange->receiver.context);
}

/* Called by curl. */
static size_t exchange_receive(char *data, size_t size, size_t count, void *context)
{
    struct http_exchange *exchange = context;
    int r;

    /* A result other than the length makes curl abort the transfer. */
    if (exchange->cancelled || exchange->finished)
        return 0;
    exchange->last_byte_usec = loop_now(exchange->client->loop);
    exchange_deliver_head(exchange);
    /* The receiver may have cancelled the request when it saw the head. */
    if (exchange->cancelled)
        return 0;
    r = exchange->receiver.data(data, size * count, exchange->receiver.context);
    assert(r <= 0);
    if (r < 0) {
        if (!exchange->cancelled)
            (void)error_set(&exchange->error, exchange->client->server.codes->too_large, 0,
                            "The answer of %s is larger than accepted",
                            exchange->client->server.url);
        return 0;
    }
    return exchange->cancelled ? 0 : size * count;
}

/* Removes the exchange from curl and from the list, and frees it. */
static void exchange_free(struct http_exchange *exchange)
{
    struct http_client *client = exchange->client;

    if (exchange->next)
        exchange->next->previous = exchange->previous;
    *(exchange->previous ? &exchange->previous->next : &client->exchanges) = exchange->next;
    if (exchange->added) {
        (void)curl_multi_remove_handle(client->multi, exchange->easy);
        client->running -= !exchange->stream;
    }
    if (exchange->easy)
        curl_easy_cleanup(exchange->easy);
    curl_slist_free_all(exchange->headers);
    curl_slist_free_all(exchange->addresses);
    curl_slist_free_all(exchange->connect_to);
    loop_source_free(exchange->timer);
    error_done(&exchange->error);
    free(exchange->body);
    free(exchange);
}

static int client_start(void *transport, const struct http_request *request,
                        const struct http_receiver *receiver, void **ret_exchange,
                        struct error *error)
{
    struct http_client *client = transport;
    struct http_exchange *exchange = allocate(sizeof *exchange);
    uint64_t now = loop_now(client->loop);
    int r;

    *exchange = (struct http_exchange){.client = client,
                                       .receiver = *receiver,
                                       .stream = request->stream,
                                       .started_usec = now,
                                       .last_byte_usec = now,
                                       .timeout_msec = request->timeout_msec,
                                       .silence_msec = request->silence_msec,
                                       .next = client->exchanges};
    if (client->exchanges)
        client->exchanges->previous = exchange;
    client->exchanges = exchange;
    r = http_exchange_prepare(exchange, request, error);
    if (r < 0) {
        exchange_free(exchange);
        return r;
    }
    (void)curl_easy_setopt(exchange->easy, CURLOPT_WRITEFUNCTION, exchange_receive);
    (void)curl_easy_setopt(exchange->easy, CURLOPT_WRITEDATA, exchange);
    (void)curl_easy_setopt(exchange->easy, CURLOPT_PRIVATE, exchange);
    loop_add_timer(client->loop, exchange_deadline(exchange), exchange_timer, exchange,
                   &exchange->timer);
    client_schedule(client);
    *ret_exchange = exchange;
    return 0;
}

static void client_cancel(void *transport, void *context)
{
    struct http_exchange *exchange = context;

    exchange->cancelled = true;
    client_schedule(transport);
}

/* Asks curl which exchanges have ended, and marks them. */
static void client_collect_results(struct http_client *client)
{
    CURLcode result;
    CURL *easy;

    while ((easy = http_multi_next_ended(client->multi, &result))) {
        struct http_exchange *exchange = NULL;

        (void)curl_easy_getinfo(easy, CURLINFO_PRIVATE, (char **)&exchange);
        if (exchange->finished)
            continue;
        if (result != CURLE_OK && !exchange->error.code)
            http_exchange_explain(exchange, result, &exchange->error);
        exchange_finish(exchange);
    }
}

static struct http_exchange *client_find_finished(const struct http_client *client)
{
    struct http_exchange *exchange = client->exchanges;

    /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): a freed entry has left the list */
    while (exchange && !exchange->finished && !exchange->cancelled)
        exchange = exchange->next;
    return exchange;
}

static void exchange_deliver_end(struct http_exchange *exchange)
{
    struct http_receiver receiver = exchange->receiver;
    struct error error = exchange->error;

    /* For an answer without a body, exchange_receive() has not done this. */
    if (!error.code)
        exchange_deliver_head(exchange);
    if (exchange->cancelled)
        return;
    /* The exchange is freed before the receiver learns of its end, after which it must not cancel
     * it. */
    exchange->error = ERROR_INIT;
    exchange_free(exchange);
    receiver.end(error.code ? &error : NULL, receiver.context);
    error_done(&error);
}

static void client_start_queued(struct http_client *client)
{
    struct http_exchange *exchange = client->exchanges;

    /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): a freed entry has left the list */
    while (exchange && exchange->next)
        exchange = exchange->next;
    for (; exchange; exchange = exchange->previous) { /* in the order of the requests */
        if (exchange->added || exchange->finished || exchange->cancelled ||
            (!exchange->stream && client->running >= client->server.at_once))
            continue;
        if (curl_multi_add_handle(client->multi, exchange->easy) != CURLM_OK) {
            (void)error_set(&exchange->error, "out-of-memory", ENOMEM, "Can't begin a request");
            exchange_finish(exchange);
            continue;
        }
        exchange->added = true;
        /* Streams stay open for a long time. If they counted, they could block all other
         * requests. */
        client->running += !exchange->stream;
    }
}

static void client_run_deferred(struct loop_source *source, uint64_t now_usec, void *context)
{
    struct http_client *client = context;
    struct http_exchange *exchange;

    (void)source;
    (void)now_usec;
    /* Each search starts at the beginning, because a receiver may start or cancel other
     * requests. */
    while ((exchange = client_find_finished(client)) != NULL) {
        if (exchange->cancelled)
            exchange_free(exchange);
        else
            exchange_deliver_end(exchange);
    }
    client_start_queued(client);
    client_collect_results(client);
}

static void client_timer(struct loop_source *source, uint64_t now_usec, void *context)
{
    struct http_client *client = context;
    int running;

    (void)source;
    (void)now_usec;
    (void)curl_multi_socket_action(client->multi, CURL_SOCKET_TIMEOUT, 0, &running);
    client_collect_results(client);
}

static void client_socket(struct loop_source *source, int fd, uint32_t events, void *context)
{
    struct http_client *client = context;
    int mask = 0, running;

    (void)source;
    mask |= events & EPOLLIN ? CURL_CSELECT_IN : 0;
    mask |= events & EPOLLOUT ? CURL_CSELECT_OUT : 0;
    mask |= events & (EPOLLERR | EPOLLHUP) ? CURL_CSELECT_ERR : 0;
    (void)curl_multi_socket_action(client->multi, fd, mask, &running);
    client_collect_results(client);
}

/* Called by curl: sets the time of the next client_timer(). */
static int curl_wants_timer(CURLM *multi, long timeout_msec, void *context)
{
    struct http_client *client = context;

    (void)multi;
    loop_timer_set(client->timer, timeout_msec < 0
                                      ? LOOP_NEVER
                                      : loop_now(client->loop) + (uint64_t)timeout_msec * 1000);
    return 0;
}

/* Called by curl: changes the events for which client_socket() is called. */
static int curl_wants_socket(CURL *easy, curl_socket_t fd, int what, void *context,
                             void *socket_context)
{
    struct http_client *client = context;
    struct loop_source *source = socket_context;
    uint32_t events = (what & CURL_POLL_IN ? EPOLLIN : 0U) | (what & CURL_POLL_OUT ? EPOLLOUT : 0U);

    (void)easy;
    if (what == CURL_POLL_REMOVE) {
        loop_source_free(source);
        return 0;
    }
    if (source) {
        loop_source_events(source, events);
        return 0;
    }
    if (loop_add_fd(client->loop, fd, events, client_socket, client, &source, NULL) < 0)
        return -1;
    (void)curl_multi_assign(client->multi, fd, source);
    return 0;
}

static void client_free(void *transport)
{
    struct http_client *client = transport;

    while (client->exchanges)
        /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): a freed entry has left the list */
        exchange_free(client->exchanges);
    if (client->multi)
        (void)curl_multi_cleanup(client->multi);
    loop_source_free(client->timer);
    loop_source_free(client->deferred);
    http_resolver_free(client->resolver);
    free(client);
    curl_global_cleanup();
}

int http_client_new(struct loop *loop, const struct http_server *server, struct http_transport *ret,
                    struct error *error)
{
    static const struct http_transport_ops ops = {client_start, client_cancel, client_free};
    struct http_client *client;

    assert(server->url && server->kind && server->codes);
    if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK)
        return error_set(error, "out-of-memory", ENOMEM, "Can't start the HTTP client");
    client = allocate(sizeof *client);
    client->loop = loop;
    client->server = *server;
    if (!client->server.at_once)
        client->server.at_once = REQUESTS_AT_ONCE;
    client->resolver = http_resolver_new(server->url, server->codes->unreachable);
    loop_add_timer(loop, LOOP_NEVER, client_timer, client, &client->timer);
    loop_add_timer(loop, LOOP_NEVER, client_run_deferred, client, &client->deferred);
    client->multi = http_multi_new(curl_wants_socket, curl_wants_timer, client, CONNECTIONS_KEPT);
    if (!client->multi) {
        client_free(client);
        return error_set(error, "out-of-memory", ENOMEM, "Can't start the HTTP client");
    }
    *ret = (struct http_transport){.ops = &ops, .self = client};
    return 0;
}
