/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/client/client.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/http/client.h"
#include "base/http/lines.h"
#include "kube/client/errors.h"

enum {
    FAILURE_MAXIMUM = 1 << 20, /* size of the body of an error */
    THROTTLED_MSEC = 1000,     /* if the server does not specify the time */
    STARTING_USEC = 30000000,  /* after the server was unreachable */
};

struct kube_client {
    struct loop *loop;
    struct kube_config *config;
    struct http_transport transport;
    struct kube_handle *handles;
    uint64_t unreached_usec; /* when the server was last unreachable; 0: never */
};

struct kube_handle {
    struct kube_client *client;
    struct kube_handle *next, *previous;
    kube_answer_function *function;
    kube_line_function *line; /* NULL: not a stream */
    void *context;

    char *method, *path, *target, *content_type, *body;
    size_t body_length, maximum;
    unsigned timeout_msec;
    uint64_t deadline;

    void *exchange;            /* of the transport; NULL between two attempts */
    struct loop_source *timer; /* of the next attempt, or of a failure to report */
    struct error error;        /* to report */
    bool token_again;          /* a new token was tried */
    bool busy, cancelled;      /* within the function of a line */

    int status;
    unsigned retry_after_msec;
    struct buffer received;
    struct line_splitter splitter;
};

struct kube_client *kube_client_over(struct loop *loop, struct kube_config *config,
                                     struct http_transport transport)
{
    struct kube_client *client = allocate(sizeof *client);

    client->loop = loop;
    client->config = config;
    client->transport = transport;
    return client;
}

static struct http_server http_server_from_config(const struct kube_config *config)
{
    static const struct http_codes codes = {.unreachable = "kube-unreachable",
                                            .untrusted = "kube-untrusted",
                                            .timeout = "kube-timeout",
                                            .too_large = "kube-too-large",
                                            .protocol = "kube-protocol"};

    return (struct http_server){.url = config->server,
                                .kind = "API server",
                                .codes = &codes,
                                .tls_server_name = config->tls_server_name,
                                .proxy = config->proxy,
                                .insecure = config->insecure,
                                .ca_file = config->ca_file,
                                .ca_data = config->ca_data,
                                .certificate_file = config->certificate_file,
                                .certificate_data = config->certificate_data,
                                .key_file = config->key_file,
                                .key_data = config->key_data};
}

int kube_client_new(struct loop *loop, struct kube_config *config, struct kube_client **ret,
                    struct error *error)
{
    const struct http_server server = http_server_from_config(config);
    struct http_transport transport;
    int r = http_client_new(loop, &server, &transport, error);

    if (r < 0) {
        kube_config_free(config);
        return r;
    }
    *ret = kube_client_over(loop, config, transport);
    return 0;
}

void kube_client_free(struct kube_client *client)
{
    if (!client)
        return;
    while (client->handles)
        /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): a freed entry has left the list */
        kube_cancel(client->handles);
    client->transport.ops->free(client->transport.self);
    kube_config_free(client->config);
    free(client);
}

struct loop *kube_client_loop(const struct kube_client *client)
{
    return client->loop;
}

static void handle_free(struct kube_handle *handle)
{
    if (handle->next)
        handle->next->previous = handle->previous;
    *(handle->previous ? &handle->previous->next : &handle->client->handles) = handle->next;
    loop_source_free(handle->timer);
    error_done(&handle->error);
    buffer_done(&handle->received);
    line_splitter_done(&handle->splitter);
    free(handle->method);
    free(handle->path);
    free(handle->target);
    free(handle->content_type);
    free(handle->body);
    free(handle);
}

void kube_cancel(struct kube_handle *handle)
{
    struct http_transport *transport = handle ? &handle->client->transport : NULL;

    if (!handle || handle->cancelled)
        return;
    if (handle->exchange)
        transport->ops->cancel(transport->self, STEAL_PTR(handle->exchange));
    /* The caller may be the function that receives a line. The data of this line is still in
     * use, so the handle is then freed later, in receive_lines(). */
    handle->cancelled = true;
    if (!handle->busy)
        handle_free(handle);
}

/* Reports the result and frees the handle. */
static void handle_finish(struct kube_handle *handle, json_t *body, struct error *error)
{
    struct kube_answer answer = {
        .status = handle->status, .body = body, .retry_after_msec = handle->retry_after_msec};
    kube_answer_function *function = handle->function;
    void *context = handle->context;
    struct error own = ERROR_INIT;

    if (error)
        error_move(&own, error);
    if (own.code && own.number == 0)
        own.number = -kube_errno(own.code);
    /* The handle is freed first, because the callback may free the client with all its handles. */
    handle_free(handle);
    function(&answer, own.code ? &own : NULL, context);
    error_done(&own);
    json_decref(body);
}

static bool is_success(const struct kube_handle *handle)
{
    return handle->status >= 200 && handle->status < 300;
}

static void receive_head(const struct http_head *head, void *context)
{
    struct kube_handle *handle = context;

    handle->status = head->status;
    handle->retry_after_msec = head->retry_after_msec;
    handle->received.maximum = is_success(handle) ? handle->maximum : FAILURE_MAXIMUM;
}

static int receive_lines(struct kube_handle *handle, const char *data, size_t length)
{
    int r;

    handle->busy = true;
    r = line_splitter_feed(&handle->splitter, data, length, handle->line, handle->context);
    handle->busy = false;
    if (handle->cancelled) {
        handle_free(handle);
        return -ECANCELED;
    }
    if (r == -EFBIG)
        kube_error_set(&handle->error, "kube-too-large", "GET %s: a line is longer than %zu bytes",
                       handle->path, handle->maximum);
    else if (r < 0)
        kube_error_set(&handle->error, "kube-protocol", "GET %s: a line is not valid",
                       handle->path);
    return r;
}

static int receive_data(const char *data, size_t length, void *context)
{
    struct kube_handle *handle = context;
    int r;

    /* A refused watch has a single Status object as its body, not a stream of events. */
    if (handle->line && is_success(handle))
        return receive_lines(handle, data, length);
    r = buffer_append(&handle->received, data, length);
    /* An error message that is too long is truncated. The status is enough to report the error. */
    return r == -EFBIG && !is_success(handle) ? 0 : r;
}

static void start_attempt(struct kube_handle *handle);

/* Repeats the request now or later if that may help. Returns whether it does. */
static bool try_again(struct kube_handle *handle)
{
    struct kube_client *client = handle->client;
    bool throttled =
        handle->status == 429 || (handle->status == 503 && handle->retry_after_msec > 0);
    uint64_t pause = handle->retry_after_msec ? handle->retry_after_msec : THROTTLED_MSEC;
    uint64_t at = loop_now(client->loop) + pause * 1000;

    /* Tokens expire and are replaced, so the cached one may be out of date. One more attempt with a
     * fresh token shows whether that was the reason. */
    if (handle->status == 401 && !handle->token_again && client->config) {
        handle->token_again = true;
        start_attempt(handle);
        return true;
    }
    /* The caller of a stream decides itself when to try again. */
    if (handle->line || !throttled || at >= handle->deadline)
        return false;
    loop_timer_set(handle->timer, at);
    return true;
}

/* While an API server starts, it has not loaded the roles yet and answers 403 to everybody. */
static bool is_starting(const struct kube_client *client)
{
    return client->unreached_usec &&
           loop_now(client->loop) < client->unreached_usec + STARTING_USEC;
}

static void handle_finish_answer(struct kube_handle *handle)
{
    const struct buffer *received = &handle->received;
    json_t *body = received->length ? kube_json_parse(received->data, received->length) : NULL;
    struct error error = ERROR_INIT;

    if (handle->status == 403 && is_starting(handle->client))
        kube_error_set(&error, "kube-server", "The API server has just started and refuses %s %s",
                       handle->method, handle->path);
    else if (!is_success(handle))
        kube_error_of_status(handle->method, handle->path, handle->status, body, &error);
    else if (received->length > 0 && !body)
        kube_error_set(&error, "kube-protocol", "The answer to %s %s is not a JSON object",
                       handle->method, handle->path);
    else if (handle->line && line_splitter_is_within(&handle->splitter))
        kube_error_set(&error, "kube-protocol", "GET %s: the stream ended within a line",
                       handle->path);
    handle_finish(handle, body, &error);
}

static void receive_end(const struct error *error, void *context)
{
    struct kube_handle *handle = context;
    struct error copy = ERROR_INIT;

    handle->exchange = NULL;
    /* If receive_lines() has ended the transfer, its error is the cause of the transport's. */
    if (handle->error.code) {
        error_move(&copy, &handle->error);
    } else if (error) {
        (void)error_set(&copy, error->code, 0, "%s %s: %s", handle->method, handle->path,
                        error->message);
        copy.number = error->number;
    }
    /* See is_starting(). */
    if (error_is(&copy, "kube-unreachable"))
        handle->client->unreached_usec = loop_now(handle->client->loop);
    if (copy.code)
        handle_finish(handle, NULL, &copy);
    else if (!try_again(handle))
        handle_finish_answer(handle);
}

static void start_attempt(struct kube_handle *handle)
{
    struct kube_client *client = handle->client;
    struct http_transport *transport = &client->transport;
    const struct http_receiver receiver = {receive_head, receive_data, receive_end, handle};
    uint64_t now = loop_now(client->loop);
    /* All attempts share one deadline. At least 1 ms is passed on, because 0 means no limit. */
    uint64_t left = handle->deadline > now ? (handle->deadline - now) / 1000 : 0;
    const char *token =
        client->config ? kube_config_token(client->config, now, handle->token_again) : NULL;
    CLEANUP(free_ptr) char *bearer = token ? text_format("Bearer %s", token) : NULL;
    /* Logs are not JSON. The server refuses a request that does not accept their type. */
    const char *accepted = handle->line ? "application/json, */*" : "application/json";
    const json_t *more = client->config ? client->config->headers : NULL;
    CLEANUP(free_ptr)
    struct http_header *headers = allocate((4 + json_array_size(more)) * sizeof *headers);
    struct http_header *last = &headers[0];
    struct http_request request = {.method = handle->method,
                                   .target = handle->target,
                                   .headers = headers,
                                   .body = {handle->body, handle->body_length},
                                   .timeout_msec = left > 1 ? (unsigned)left : 1};

    *last = (struct http_header){"Accept", accepted};
    for (size_t i = 0; i < json_array_size(more); i++) {
        const json_t *pair = json_array_get(more, i);

        *++last = (struct http_header){json_string_value(json_array_get(pair, 0)),
                                       json_string_value(json_array_get(pair, 1))};
    }
    if (handle->body)
        *++last = (struct http_header){"Content-Type", handle->content_type};
    if (bearer)
        *++last = (struct http_header){"Authorization", bearer};
    /* A stream has no total time limit, but must not be silent for too long. */
    if (handle->line) {
        request.stream = true;
        request.timeout_msec = 0;
        request.silence_msec = handle->timeout_msec;
    }
    handle->received.length = 0;
    handle->status = 0;
    handle->retry_after_msec = 0;
    if (transport->ops->start(transport->self, &request, &receiver, &handle->exchange,
                              &handle->error) < 0)
        /* Report the error from the loop: the caller must not get a callback before kube_send()
         * returns. */
        loop_timer_set(handle->timer, 0);
}

static void timer_function(struct loop_source *source, uint64_t now_usec, void *context)
{
    struct kube_handle *handle = context;

    (void)source;
    (void)now_usec;
    if (handle->error.code)
        handle_finish(handle, NULL, &handle->error);
    else
        start_attempt(handle);
}

static struct kube_handle *new_handle(struct kube_client *client,
                                      const struct kube_request *request, size_t maximum)
{
    struct kube_handle *handle = allocate(sizeof *handle);
    bool queried = request->query && *request->query;

    handle->client = client;
    handle->method = text_copy(request->method ? request->method : "GET");
    handle->path = text_copy(request->path);
    handle->target =
        queried ? text_format("%s?%s", request->path, request->query) : text_copy(request->path);
    handle->content_type =
        text_copy(request->content_type ? request->content_type : "application/json");
    handle->maximum = request->maximum ? request->maximum : maximum;
    handle->received = BUFFER_INIT(FAILURE_MAXIMUM);
    handle->splitter = LINE_SPLITTER_INIT(handle->maximum);
    handle->timeout_msec = request->timeout_msec ? request->timeout_msec : KUBE_TIMEOUT_MSEC;
    handle->deadline = loop_now(client->loop) + (uint64_t)handle->timeout_msec * 1000;
    handle->next = client->handles;
    if (client->handles)
        client->handles->previous = handle;
    client->handles = handle;
    loop_add_timer(client->loop, LOOP_NEVER, timer_function, handle, &handle->timer);
    return handle;
}

static void add_body(struct kube_handle *handle, const json_t *body)
{
    if (!body)
        return;
    handle->body = json_dumps(body, JSON_COMPACT);
    if (handle->body)
        handle->body_length = strlen(handle->body);
    else
        kube_error_set(&handle->error, "kube-invalid", "%s %s: the body is not valid JSON",
                       handle->method, handle->path);
}

void kube_send(struct kube_client *client, const struct kube_request *request,
               kube_answer_function *function, void *context, struct kube_handle **ret)
{
    struct kube_handle *handle = new_handle(client, request, KUBE_ANSWER_MAXIMUM);

    handle->function = function;
    handle->context = context;
    if (ret)
        *ret = handle;
    add_body(handle, request->body);
    if (handle->error.code)
        loop_timer_set(handle->timer, 0);
    else
        start_attempt(handle);
}

void kube_stream(struct kube_client *client, const struct kube_request *request,
                 kube_line_function *line, kube_answer_function *end, void *context,
                 struct kube_handle **ret)
{
    struct kube_handle *handle = new_handle(client, request, KUBE_LINE_MAXIMUM);

    handle->function = end;
    handle->line = line;
    handle->context = context;
    if (ret)
        *ret = handle;
    start_attempt(handle);
}
