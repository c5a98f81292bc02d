/* SPDX-License-Identifier: Apache-2.0 */
#include "base/http/grpc.h"

#include <errno.h>
#include <limits.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "base/http/curl-shared.h"
#include "base/http/grpc-memory.h"
#include "base/http/printable.h"

enum {
    FRAME_HEADER = 5,        /* a byte for compression, and the length in four bytes */
    PIECE_MAXIMUM = 1 << 16, /* more than curl delivers in one call */
    TEXT_MAXIMUM = 1024,     /* of an error message from the server */
    POLL_MSEC = 250,         /* maximum delay for a signal that arrives just before poll */
};

struct grpc {
    char *socket_path;
    CURLM *multi;
};

struct exchange {
    struct grpc *grpc;
    const struct grpc_call *call;
    const ProtobufCMethodDescriptor *method;
    ProtobufCMessage *answer;
    CURL *easy;
    struct curl_slist *headers;
    struct buffer request, received;
    uint64_t deadline;
    bool paused, checked, finished;
    CURLcode result;
};

int grpc_open(const char *socket_path, struct grpc **ret, struct error *error)
{
    struct grpc *grpc;

    if (socket_path[0] != '/' ||
        strlen(socket_path) >= sizeof((struct sockaddr_un *)NULL)->sun_path)
        return error_set(error, "grpc-unreachable", EINVAL, "%s can't be the path of a socket",
                         socket_path);
    if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK)
        return error_set(error, "out-of-memory", ENOMEM, "Can't start the HTTP client");
    grpc = allocate(sizeof *grpc);
    grpc->socket_path = text_copy(socket_path);
    grpc->multi = curl_multi_init();
    if (!grpc->multi) {
        grpc_free(grpc);
        return error_set(error, "out-of-memory", ENOMEM, "Can't start the HTTP client");
    }
    *ret = grpc;
    return 0;
}

void grpc_free(struct grpc *grpc)
{
    if (!grpc)
        return;
    if (grpc->multi)
        (void)curl_multi_cleanup(grpc->multi);
    free(grpc->socket_path);
    free(grpc);
    curl_global_cleanup();
}

static int report_malformed(const struct exchange *exchange, const char *what, struct error *error)
{
    (void)error_set(error, "grpc-protocol", 0, "The answer of %s to %s is not valid: %s",
                    exchange->grpc->socket_path, exchange->call->method, what);
    return -EBADMSG;
}

/* Called by curl. If the buffer is full, the transfer pauses until the messages in it are
 * processed. */
static size_t receive_data(char *data, size_t size, size_t count, void *context)
{
    struct exchange *exchange = context;

    if (exchange->received.length + size * count > exchange->received.maximum) {
        exchange->paused = true;
        return CURL_WRITEFUNC_PAUSE;
    }
    return buffer_append(&exchange->received, data, size * count) < 0 ? 0 : size * count;
}

static const char *header_value(const struct exchange *exchange, const char *name, unsigned where)
{
    struct curl_header *header;

    if (curl_easy_header(exchange->easy, name, 0, where, -1, &header) != CURLHE_OK)
        return NULL;
    return header->value;
}

/* Checks that the answer is gRPC at all, before its body is parsed as frames. */
static int check_headers(struct exchange *exchange, struct error *error)
{
    const char *type = header_value(exchange, "content-type", CURLH_HEADER);
    CLEANUP(free_ptr) char *what = NULL;
    long status = 0;

    (void)curl_easy_getinfo(exchange->easy, CURLINFO_RESPONSE_CODE, &status);
    if (status != 200) {
        what = text_format("it has the HTTP status %ld", status);
        return report_malformed(exchange, what, error);
    }
    /* strchr(3) also finds the final zero, so the type may end here or go on with ';' or '+'. */
    if (!type || !text_starts_with(type, "application/grpc") ||
        !strchr(";+", type[strlen("application/grpc")]))
        return report_malformed(exchange, "it is not of the type application/grpc", error);
    exchange->checked = true;
    return 0;
}

/* Returns 1 if the buffer has a complete frame at `offset`, 0 if not, or a negative errno. */
static int frame_at(const struct exchange *exchange, size_t offset, size_t *ret_length,
                    struct error *error)
{
    const unsigned char *at;
    size_t length;

    if (exchange->received.length - offset < FRAME_HEADER)
        return 0;
    at = (const unsigned char *)exchange->received.data + offset;
    length = (size_t)at[1] << 24 | (size_t)at[2] << 16 | (size_t)at[3] << 8 | at[4];
    if (at[0] != 0)
        return report_malformed(exchange, "it has a compressed message, which was not asked for",
                                error);
    if (length > GRPC_MESSAGE_MAXIMUM) {
        (void)error_set(error, "grpc-too-large", 0,
                        "The answer of %s to %s has a message of %zu bytes; %zu are accepted",
                        exchange->grpc->socket_path, exchange->call->method, length,
                        GRPC_MESSAGE_MAXIMUM);
        return -EMSGSIZE;
    }
    *ret_length = length;
    return exchange->received.length - offset - FRAME_HEADER >= length;
}

static int deliver_message(struct exchange *exchange, size_t offset, size_t length,
                           struct error *error)
{
    const uint8_t *data = (const uint8_t *)exchange->received.data + offset + FRAME_HEADER;
    ProtobufCMessage *message =
        grpc_unpack(exchange->method->output, data, length, GRPC_MEMORY_MAXIMUM);

    if (!message)
        return report_malformed(exchange, "a message of it can't be decoded", error);
    if (exchange->answer) {
        protobuf_c_message_free_unpacked(message, NULL);
        return report_malformed(exchange, "it has more than one message", error);
    }
    exchange->answer = message;
    return 0;
}

/* Delivers all complete messages in the buffer and removes them. */
static int deliver_messages(struct exchange *exchange, struct error *error)
{
    size_t offset = 0, length = 0;
    int r = 0;

    if (exchange->received.length == 0)
        return 0;
    if (!exchange->checked)
        r = check_headers(exchange, error);
    while (r == 0) {
        r = frame_at(exchange, offset, &length, error);
        if (r <= 0)
            break;
        r = deliver_message(exchange, offset, length, error);
        offset += FRAME_HEADER + length;
    }
    exchange->received.length -= offset;
    memmove(exchange->received.data, exchange->received.data + offset, exchange->received.length);
    return r;
}

static const char *status_name(int status)
{
    static const char *const names[] = {"OK",
                                        "CANCELLED",
                                        "UNKNOWN",
                                        "INVALID_ARGUMENT",
                                        "DEADLINE_EXCEEDED",
                                        "NOT_FOUND",
                                        "ALREADY_EXISTS",
                                        "PERMISSION_DENIED",
                                        "RESOURCE_EXHAUSTED",
                                        "FAILED_PRECONDITION",
                                        "ABORTED",
                                        "OUT_OF_RANGE",
                                        "UNIMPLEMENTED",
                                        "INTERNAL",
                                        "UNAVAILABLE",
                                        "DATA_LOSS",
                                        "UNAUTHENTICATED"};

    return status < (int)(sizeof names / sizeof names[0]) ? names[status] : "unknown";
}

static int report_timeout(const struct exchange *exchange, struct error *error)
{
    (void)error_set(error, "grpc-timeout", 0, "%s did not answer %s completely within %u ms",
                    exchange->grpc->socket_path, exchange->call->method,
                    exchange->call->timeout_msec);
    return -ETIMEDOUT;
}

static int report_status(const struct exchange *exchange, int status, struct error *error)
{
    const char *sent = header_value(exchange, "grpc-message", CURLH_TRAILER | CURLH_HEADER);
    CLEANUP(free_ptr) char *text = printable_percent_decode(sent ? sent : "", TEXT_MAXIMUM);
    const char *path = exchange->grpc->socket_path, *method = exchange->call->method;

    switch (status) {
    case 4: /* DEADLINE_EXCEEDED */
        return report_timeout(exchange, error);
    case 5: /* NOT_FOUND */
        (void)error_set(error, "grpc-not-found", 0, "%s did not find the object of %s: %s", path,
                        method, text);
        return -ENOENT;
    case 12: /* UNIMPLEMENTED */
        (void)error_set(error, "grpc-unsupported", 0, "%s does not support %s: %s", path, method,
                        text);
        return -EOPNOTSUPP;
    default:
        (void)error_set(error, "grpc-refused", 0, "%s answered %s with %s (%d): %s", path, method,
                        status_name(status), status, text);
        return -EREMOTEIO;
    }
}

/* Reports why the call ended before the answer was complete. */
static int report_transport_error(const struct exchange *exchange, struct error *error)
{
    const char *path = exchange->grpc->socket_path;
    long number = 0;

    switch (exchange->result) {
    case CURLE_COULDNT_CONNECT:
        (void)curl_easy_getinfo(exchange->easy, CURLINFO_OS_ERRNO, &number);
        return error_set(error, "grpc-unreachable", number > 0 ? (int)number : ECONNREFUSED,
                         "Can't connect to %s", path);
    case CURLE_OUT_OF_MEMORY:
    case CURLE_WRITE_ERROR: /* receive_data() failed */
        return error_set(error, "out-of-memory", ENOMEM, "Can't store the answer of %s", path);
    case CURLE_GOT_NOTHING:
    case CURLE_RECV_ERROR:
    case CURLE_SEND_ERROR:
    case CURLE_PARTIAL_FILE:
        (void)error_set(error, "grpc-lost", 0, "The connection to %s broke during %s", path,
                        exchange->call->method);
        return -ECONNRESET;
    default:
        return report_malformed(exchange, curl_easy_strerror(exchange->result), error);
    }
}

static int finish_exchange(const struct exchange *exchange, struct error *error)
{
    /* The status is usually a trailer. An answer without a body may have it among its headers. */
    const char *text = header_value(exchange, "grpc-status", CURLH_TRAILER | CURLH_HEADER);
    int status = 0;

    /* The status from the server comes first: if it has refused the call, it may also have closed
     * the connection, which would be a less useful error. */
    if (text && (text_to_int(text, &status) < 0 || status < 0))
        return report_malformed(exchange, "its status is not a number", error);
    if (status > 0)
        return report_status(exchange, status, error);
    if (exchange->result != CURLE_OK)
        return report_transport_error(exchange, error);
    if (!exchange->checked) {
        struct exchange headers_only = *exchange;
        int r = check_headers(&headers_only, error);

        if (r < 0)
            return r;
    }
    if (!text)
        return report_malformed(exchange, "it ended without a status", error);
    if (exchange->received.length > 0)
        return report_malformed(exchange, "it ended in the middle of a message", error);
    return 0;
}

static int advance_exchange(struct exchange *exchange, struct error *error)
{
    int running, r;

    if (curl_multi_perform(exchange->grpc->multi, &running) != CURLM_OK)
        return error_set(error, "system", EIO, "The HTTP client has failed");
    exchange->finished = http_multi_next_ended(exchange->grpc->multi, &exchange->result) != NULL;
    r = deliver_messages(exchange, error);
    if (r < 0)
        return r;
    if (exchange->paused) {
        exchange->paused = false;
        (void)curl_easy_pause(exchange->easy, CURLPAUSE_CONT);
    }
    return 0;
}

/* Runs until the server has ended the call. */
static int run_exchange(struct exchange *exchange, struct error *error)
{
    while (!exchange->finished) {
        uint64_t now = clock_now_usec(), left;
        int r = interrupt_check(error);

        if (r < 0)
            return r;
        if (now >= exchange->deadline)
            return report_timeout(exchange, error);
        r = advance_exchange(exchange, error);
        if (r < 0)
            return r;
        left = (exchange->deadline - now) / 1000 + 1;
        if (!exchange->finished)
            (void)curl_multi_poll(exchange->grpc->multi, NULL, 0,
                                  left < POLL_MSEC ? (int)left : POLL_MSEC, NULL);
    }
    return deliver_messages(exchange, error);
}

static int frame_request(struct exchange *exchange, struct error *error)
{
    size_t length = protobuf_c_message_get_packed_size(exchange->call->request);
    uint8_t *frame;

    if (length > GRPC_MESSAGE_MAXIMUM)
        return error_set(error, "grpc-too-large", EMSGSIZE, "The request %s has %zu bytes",
                         exchange->call->method, length);
    frame = allocate(FRAME_HEADER + length);
    for (int i = 0; i < 4; i++)
        frame[1 + i] = (uint8_t)(length >> (24 - 8 * i));
    (void)protobuf_c_message_pack(exchange->call->request, frame + FRAME_HEADER);
    exchange->request.data = (char *)frame;
    exchange->request.length = FRAME_HEADER + length;
    return 0;
}

/* The protocol allows at most eight digits in "grpc-timeout". */
static char *timeout_header(unsigned msec)
{
    return msec < 100000000 ? text_format("grpc-timeout: %um", msec)
                            : text_format("grpc-timeout: %uS", msec / 1000);
}

static bool add_headers(struct exchange *exchange)
{
    CLEANUP(free_ptr) char *timeout = timeout_header(exchange->call->timeout_msec);

    /* gRPC requires "te: trailers". The empty "accept:" removes a default header of curl. */
    return http_list_append(&exchange->headers, "content-type: application/grpc") &&
           http_list_append(&exchange->headers, "te: trailers") &&
           http_list_append(&exchange->headers, "accept:") &&
           http_list_append(&exchange->headers, timeout);
}

/* libcurl 7.88, the version of Debian 12, corrupts a reused connection with prior knowledge of
 * HTTP/2: it starts a second HTTP/2 session within the first. A new connection to a unix socket
 * costs little. */
static bool can_reuse(void)
{
    return curl_version_info(CURLVERSION_NOW)->version_num >> 8 != 0x0758;
}

static bool set_exchange_options(struct exchange *exchange)
{
    CURL *easy = exchange->easy;
    CLEANUP(free_ptr)
    char *url = text_format("http://localhost/%s/%s", exchange->call->service->name,
                            exchange->method->name);
    bool good = add_headers(exchange);
    /* Ignores proxies from the environment: the socket is local. */
    const struct http_options options = {.url = url, .proxy = "", .headers = exchange->headers};

    good = good && http_set_options(easy, &options);
    good = good && !curl_easy_setopt(easy, CURLOPT_PROTOCOLS_STR, "http");
    good = good && !curl_easy_setopt(easy, CURLOPT_UNIX_SOCKET_PATH, exchange->grpc->socket_path);
    good = good &&
           !curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_2_PRIOR_KNOWLEDGE);
    good = good && !curl_easy_setopt(easy, CURLOPT_FRESH_CONNECT, (long)!can_reuse());
    good = good && !curl_easy_setopt(easy, CURLOPT_FORBID_REUSE, (long)!can_reuse());
    good = good && !curl_easy_setopt(easy, CURLOPT_POST, 1L);
    good = good && !curl_easy_setopt(easy, CURLOPT_POSTFIELDSIZE_LARGE,
                                     (curl_off_t)exchange->request.length);
    good = good && !curl_easy_setopt(easy, CURLOPT_POSTFIELDS, exchange->request.data);
    good = good && !curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, receive_data);
    return good && !curl_easy_setopt(easy, CURLOPT_WRITEDATA, exchange);
}

static int start_exchange(struct exchange *exchange, struct error *error)
{
    int r = frame_request(exchange, error);

    if (r < 0)
        return r;
    exchange->easy = curl_easy_init();
    if (!exchange->easy || !set_exchange_options(exchange) ||
        curl_multi_add_handle(exchange->grpc->multi, exchange->easy) != CURLM_OK)
        return error_set(error, "out-of-memory", ENOMEM, "Can't prepare the call %s",
                         exchange->call->method);
    return 0;
}

static void exchange_done(struct exchange *exchange)
{
    if (exchange->easy) {
        (void)curl_multi_remove_handle(exchange->grpc->multi, exchange->easy);
        curl_easy_cleanup(exchange->easy);
    }
    if (exchange->answer)
        protobuf_c_message_free_unpacked(exchange->answer, NULL);
    curl_slist_free_all(exchange->headers);
    buffer_done(&exchange->request);
    buffer_done(&exchange->received);
}

static int run_call(struct exchange *exchange, struct error *error)
{
    const struct grpc_call *call = exchange->call;
    int r;

    exchange->method =
        protobuf_c_service_descriptor_get_method_by_name(call->service, call->method);
    if (!exchange->method)
        return error_set(error, "grpc-unsupported", EOPNOTSUPP, "There is no call %s",
                         call->method);
    exchange->received = BUFFER_INIT(FRAME_HEADER + GRPC_MESSAGE_MAXIMUM + PIECE_MAXIMUM);
    exchange->deadline = clock_now_usec() + (uint64_t)call->timeout_msec * 1000;
    r = start_exchange(exchange, error);
    if (r == 0)
        r = run_exchange(exchange, error);
    if (r == 0)
        r = finish_exchange(exchange, error);
    return r;
}

int grpc_unary(struct grpc *grpc, const struct grpc_call *call, ProtobufCMessage **ret_answer,
               struct error *error)
{
    CLEANUP(exchange_done) struct exchange exchange = {.grpc = grpc, .call = call};
    int r = run_call(&exchange, error);

    if (r < 0)
        return r;
    if (!exchange.answer)
        return report_malformed(&exchange, "it has no message", error);
    *ret_answer = STEAL_PTR(exchange.answer);
    return 0;
}
