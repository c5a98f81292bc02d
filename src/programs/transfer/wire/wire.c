/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/transfer/wire/wire.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#include "base/basic/clock.h"
#include "programs/transfer/wire/call.h"
#include "programs/transfer/wire/pump.h"
#include "programs/transfer/wire/trace.h"

#define ID_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789+/=:._-"

enum { CHECK_INTERVAL_MSEC = 100, RETRY_AFTER_MAXIMUM = 86400 };

static void wire_call_done(struct wire_call *call)
{
    curl_slist_free_all(call->header_list);
    curl_slist_free_all(call->resolve_list);
    address_choice_done(&call->choice);
    wire_answer_done(&call->answer);
    buffer_done(&call->body);
    error_done(&call->failure);
}

/* On a slow link the kernel needs seconds for the megabytes that it has taken. That is progress,
 * and the wait for the answer begins only after it. */
static void follow_sending(struct wire_call *call, uint64_t *unacknowledged)
{
    struct watch *watch = &call->wire->watch;
    uint64_t before = *unacknowledged;

    *unacknowledged = pump_unacknowledged(call->wire->pump);
    if (*unacknowledged < before)
        watch_add_bytes(watch, before - *unacknowledged);
    if (*unacknowledged == 0 && call->given == call->length)
        watch_enter(watch, WAIT_STORED);
}

/* Half of the time of a job leaves the other half for another attempt. But a server may still
 * carry out a write that we have given up, so its answer gets all of the time. */
static int check_silence(const struct wire_call *call, uint64_t now_usec, struct error *error)
{
    const struct watch *watch = &call->wire->watch;
    const char *method = call->request->method;
    uint64_t limit = call->wire->network->settings.timeout_usec;

    if (call->has_headers || watch->kind == WAIT_SEND || text_equal(method, "GET") ||
        text_equal(method, "HEAD"))
        limit /= 2;
    if (!call->connected || watch_silent_usec(watch, now_usec) < limit)
        return 0;
    return error_set(error, "store-timeout", ETIMEDOUT, "No progress for %g s",
                     (double)limit / 1e6);
}

/* Returns 0 when libcurl has ended the transfer, with `ret_result`. */
static int run_transfer(struct wire_call *call, CURLcode *ret_result, struct error *error)
{
    struct pump *pump = call->wire->pump;
    uint64_t checked = clock_now_usec(), unacknowledged = 0, arrivals = 0;

    while (!pump_has_ended(pump, ret_result)) {
        uint64_t now = clock_now_usec();
        bool check = now - checked >= CHECK_INTERVAL_MSEC * UINT64_C(1000);
        /* OpenSSL reads ahead, so poll(2) can only be trusted after a read that brought nothing. A
         * record without a header or data looks like that, and is passed at the next check. */
        bool read = call->arrivals != arrivals || (check && call->connected);

        if (call->wire->cancelled)
            return -ECANCELED;
        if (check && call->wire->watch.kind == WAIT_SEND)
            follow_sending(call, &unacknowledged);
        if (check && check_silence(call, now, error) < 0)
            return -ETIMEDOUT;
        if (check)
            checked = now;
        arrivals = call->arrivals;
        if (read)
            pump_read(pump);
        else
            pump_wait(pump, CHECK_INTERVAL_MSEC);
    }
    return 0;
}

static int explain_result(const struct wire_call *call, CURLcode result, struct error *error)
{
    const char *proxy = call->route->proxy;
    /* libcurl quotes a malformed proxy with its password. */
    bool quotes = proxy && strchr(call->problem, '\'');
    CLEANUP(free_ptr) char *problem = http_problem_text(result, quotes ? "" : call->problem);
    CLEANUP(free_ptr)
    char *through = proxy ? text_format(" (through the proxy in %s)", call->route->proxy_variable)
                          : text_copy("");
    long tunnel = 0;

    (void)curl_easy_getinfo(call->easy, CURLINFO_HTTP_CONNECTCODE, &tunnel);
    if (tunnel == 407)
        return error_set(
            error, "store-unreachable", EHOSTUNREACH,
            "The proxy in %s wants a user and a password, or refuses them (status 407)",
            call->route->proxy_variable);
    switch (result) {
    case CURLE_PEER_FAILED_VERIFICATION:
    case CURLE_SSL_ISSUER_ERROR:
        return error_set(error, "store-untrusted", EKEYREJECTED, "%s", problem);
    case CURLE_SSL_CERTPROBLEM:
        return error_set(error, "store-setting", EINVAL, "%s", problem);
    case CURLE_OUT_OF_MEMORY:
        return error_set(error, "out-of-memory", ENOMEM, "libcurl failed");
    case CURLE_PARTIAL_FILE:
    case CURLE_WEIRD_SERVER_REPLY:
    case CURLE_UNSUPPORTED_PROTOCOL:
    case CURLE_BAD_CONTENT_ENCODING:
        return error_set(error, "store-answer", EBADMSG, "%s", problem);
    case CURLE_SSL_CONNECT_ERROR:
        return error_set(error, "store-unreachable", EHOSTUNREACH,
                         "The TLS handshake has failed; does this port speak TLS? (%s)%s", problem,
                         through);
    default:
        if (result == CURLE_OPERATION_TIMEDOUT && call->connected)
            return error_set(error, "store-timeout", ETIMEDOUT, "%s", problem);
        return error_set(error, "store-unreachable", EHOSTUNREACH, "%s%s", problem, through);
    }
}

static int judge_result(struct wire_call *call, CURLcode result, struct error *error)
{
    /* A server may refuse a body with an answer, and close the connection. */
    bool refused = call->answer.status >= 300 && call->length > 0 &&
                   (result == CURLE_SEND_ERROR || result == CURLE_RECV_ERROR);

    if (call->failure.code) {
        int r = -call->failure.number;

        error_move(error, &call->failure);
        return r;
    }
    if (call->has_headers && (result == CURLE_OK || call->stopped || refused))
        return 0;
    if (call->wire->cancelled)
        return -ECANCELED;
    if (result == CURLE_OK)
        return error_set(error, "store-answer", EBADMSG, "The answer ends within its headers");
    return explain_result(call, result, error);
}

/* Avoids the address that has failed, and those that libcurl could not reach before another. */
static void review_addresses(const struct wire_call *call, int result, bool late)
{
    struct address_book *book = call->wire->network->addresses;
    bool failed = result == -EHOSTUNREACH || result == -ETIMEDOUT || (result == -ECANCELED && late);
    const char *first = call->choice.first[strchr(call->peer, ':') != NULL];
    const char *name = call->route->peer;
    long connections = 0;

    (void)curl_easy_getinfo(call->easy, CURLINFO_NUM_CONNECTS, &connections);
    if (call->connected && connections > 0 && !text_equal(first, call->peer))
        address_book_avoid(book, name, first);
    if (failed && call->connected)
        address_book_avoid(book, name, call->peer);
    for (int i = 0; failed && !call->connected && i < 2; i++)
        address_book_avoid(book, name, call->choice.first[i]);
}

static bool wait_is_late(const struct watch *watch)
{
    return watch_waited_usec(watch, clock_now_usec()) > paces_late_usec(watch->paces, watch->kind);
}

static unsigned parse_retry_after(const struct wire_answer *answer)
{
    const char *text = wire_header(answer, "Retry-After"), *date = wire_header(answer, "Date");
    uint64_t seconds = 0;

    if (text && text_to_uint64(text, &seconds) < 0) {
        const time_t end = curl_getdate(text, NULL);
        const time_t now = date ? curl_getdate(date, NULL) : time(NULL);

        seconds = now >= 0 && end > now ? (uint64_t)(end - now) : 0;
    }
    return (unsigned)MIN(seconds, RETRY_AFTER_MAXIMUM);
}

static struct wire_outcome describe_outcome(const struct wire_call *call)
{
    static const char *const names[] = {"x-amz-request-id",     "x-amzn-requestid",
                                        "x-ms-request-id",      "x-ms-correlation-request-id",
                                        "x-guploader-uploadid", "x-github-request-id",
                                        "x-request-id"};
    struct wire_outcome outcome = {.status = call->answer.status,
                                   .retry_after = parse_retry_after(&call->answer),
                                   .body_bytes = call->length,
                                   .delay_usec = usec_since(call->connect_usec, call->answer_usec)};
    const char *id = NULL;

    for (size_t i = 0; !id && i < sizeof names / sizeof *names; i++)
        id = wire_header(&call->answer, names[i]);
    if (id)
        (void)snprintf(outcome.request_id, sizeof outcome.request_id, "%.*s",
                       (int)strspn(id, ID_CHARACTERS), id);
    return outcome;
}

static int perform_call(struct wire_call *call, struct error *error)
{
    struct wire *wire = call->wire;
    CURLcode result = CURLE_OK;
    int r = wire_call_configure(call, error);

    if (r < 0)
        return r;
    if (!pump_begin(wire->pump))
        return error_set(error, "out-of-memory", ENOMEM, "libcurl failed");
    r = run_transfer(call, &result, error);
    if (r == 0)
        r = judge_result(call, result, error);
    pump_end(wire->pump);
    if (call->choice.list)
        review_addresses(call, r, r == -ECANCELED && wait_is_late(&wire->watch));
    if (call->request->segment_count > 0 && call->connected && (r == 0 || r == -EHOSTUNREACH))
        wire->network->upload_broke = r < 0 || call->answer.status >= 300;
    return r;
}

/* `ret_again`: the server may be trusted by authorities that were not read yet. */
static int perform_once(struct wire *wire, const struct wire_request *request,
                        const struct route *route, struct wire_answer *ret_answer, bool *ret_again,
                        struct error *error)
{
    CLEANUP(wire_call_done)
    struct wire_call call = {
        .wire = wire,
        .request = request,
        .route = route,
        .easy = pump_prepare(wire->pump),
        .reader = {.segments = request->segments},
        .length = request->body ? request->length
                                : segments_length(request->segments, request->segment_count),
        .begun_usec = clock_now_usec(),
        .body = BUFFER_INIT(WIRE_BODY_MAXIMUM)};
    int r;

    wire->watch.sent = 0;
    watch_enter(&wire->watch, request->local ? WAIT_NONE : WAIT_CONNECT);
    r = wire->cancelled ? -ECANCELED : perform_call(&call, error);
    watch_enter(&wire->watch, WAIT_NONE);
    call.total_usec = clock_now_usec() - call.begun_usec;
    wire->last = describe_outcome(&call);
    trace_call(&call, r, error);
    *ret_again = r == -EKEYREJECTED && !call.all_authorities;
    if (r < 0)
        return r;
    call.answer.length = call.body.length;
    call.answer.body = call.body.data ? STEAL_PTR(call.body.data) : text_copy("");
    *ret_answer = call.answer;
    call.answer = WIRE_ANSWER_INIT;
    return 0;
}

int wire_perform(struct wire *wire, const struct wire_request *request,
                 struct wire_answer *ret_answer, struct error *error)
{
    CLEANUP(route_done) struct route route = ROUTE_INIT;
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    bool again;
    int r = route_find(request->url, request->local, &route, error);

    wire->last = (struct wire_outcome){0};
    if (r < 0)
        return r;
    r = perform_once(wire, request, &route, ret_answer, &again, &failure);
    if (again) {
        trust_complete(wire->network->trust);
        r = perform_once(wire, request, &route, ret_answer, &again, &failure);
    }
    if (r == 0)
        return 0;
    if (r == -ECANCELED)
        (void)error_set(&failure, "interrupted", ECANCELED, "Nobody waits for the answer");
    error_move(error, &failure);
    return error_wrap(error, r, "%s %s", request->method, route.shown);
}
