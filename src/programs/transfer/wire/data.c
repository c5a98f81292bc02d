/* SPDX-License-Identifier: Apache-2.0 */
/* The callbacks with which libcurl takes the body of a request, and passes on the answer. */
#include <errno.h>
#include <string.h>
#include <strings.h>

#include "base/basic/array.h"
#include "base/basic/clock.h"
#include "programs/transfer/wire/call.h"

enum {
    HEADER_BYTES_MAXIMUM = 256 << 10,
    LIMITED_SEND_BYTES = 32 << 10, /* at a time under a rate limit, so that no connection idles */
};

static void call_enter(struct wire_call *call, enum wait_kind kind)
{
    watch_enter(&call->wire->watch, call->request->local ? WAIT_NONE : kind);
}

/* The types of the parameters are libcurl's. */
/* NOLINTNEXTLINE(readability-non-const-parameter) */
static int note_connection(void *context, char *peer, char *own, int peer_port, int own_port)
{
    struct wire_call *call = context;

    (void)own;
    (void)peer_port;
    (void)own_port;
    call->connected = true;
    call->connect_usec = clock_now_usec() - call->begun_usec;
    (void)snprintf(call->peer, sizeof call->peer, "%s", peer);
    call_enter(call, call->request->segment_count > 0 ? WAIT_SEND : WAIT_ANSWER);
    return CURL_PREREQFUNC_OK;
}

static size_t give_body(char *buffer, size_t size, size_t count, void *context)
{
    struct wire_call *call = context;
    struct wire *wire = call->wire;
    uint64_t left = call->length - call->given;
    size_t length = size * count < left ? size * count : (size_t)left;

    if (length == 0)
        return 0;
    if (call->request->body) {
        memcpy(buffer, (const char *)call->request->body + call->given, length);
    } else {
        if (wire->network->settings.rate > 0 && length > LIMITED_SEND_BYTES)
            length = LIMITED_SEND_BYTES;
        wire_obey_rate(wire, length);
        if (segments_read(&call->reader, buffer, length, &call->failure) < 0)
            return CURL_READFUNC_ABORT;
        wire->watch.sent = call->given + length;
    }
    call->given += length;
    watch_add_bytes(&wire->watch, length);
    return wire->cancelled ? CURL_READFUNC_ABORT : length;
}

/* libcurl begins again if the server had closed the connection that it has reused. */
static int rewind_body(void *context, curl_off_t offset, int origin)
{
    struct wire_call *call = context;

    if (offset != 0 || origin != SEEK_SET)
        return CURL_SEEKFUNC_CANTSEEK;
    call->given = 0;
    call->reader = (struct segment_reader){.segments = call->request->segments};
    return CURL_SEEKFUNC_OK;
}

static void begin_answer(struct wire_call *call)
{
    long status = 0;

    (void)curl_easy_getinfo(call->easy, CURLINFO_RESPONSE_CODE, &status);
    if (status < 200) {
        wire_answer_done(&call->answer);
        call->header_count = 0;
        return;
    }
    call->answer.status = (int)status;
    call->has_headers = true;
    call->answer_usec = clock_now_usec() - call->begun_usec;
    if (call->wire->watch.kind == WAIT_SEND)
        call_enter(call, WAIT_STORED);
    call_enter(call, WAIT_RECEIVE);
}

static size_t take_header(char *line, size_t size, size_t count, void *context)
{
    struct wire_call *call = context;
    size_t total = size * count, length = total;

    call->arrivals++;
    call->header_bytes += total;
    while (length > 0 && strchr("\r\n\t ", line[length - 1]))
        length--;
    /* The list has room for its NULL from the first header on. */
    if (call->header_bytes > HEADER_BYTES_MAXIMUM ||
        (!call->answer.headers && ARRAY_GROW(call->answer.headers, 0) < 0) ||
        ARRAY_GROW(call->answer.headers, call->header_count + 1) < 0) {
        (void)error_set(&call->failure, "store-answer", EMSGSIZE, "The headers are too long");
        return 0;
    }
    if (!call->has_headers && memchr(line, ':', length) && strncmp(line, "HTTP/", 5) != 0)
        call->answer.headers[call->header_count++] = text_format("%.*s", (int)length, line);
    call->answer.headers[call->header_count] = NULL;
    if (!call->has_headers && (*line == '\r' || *line == '\n'))
        begin_answer(call);
    return total;
}

static bool body_is_complete(const struct wire_call *call)
{
    curl_off_t length = -1;

    (void)curl_easy_getinfo(call->easy, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &length);
    return length >= 0 && (uint64_t)length == call->received;
}

static size_t take_body(char *data, size_t size, size_t count, void *context)
{
    struct wire_call *call = context;
    const struct wire_request *request = call->request;
    size_t length = size * count;

    call->arrivals++;
    call->received += length;
    watch_add_bytes(&call->wire->watch, length);
    if (length == 0)
        return 0;
    if (!request->receive || call->answer.status < 200 || call->answer.status > 299) {
        if (buffer_append(&call->body, data, length) == 0)
            return length;
        (void)error_set(&call->failure, "store-answer", EFBIG, "The answer is too long");
        return 0;
    }
    if (!request->local)
        wire_obey_rate(call->wire, length);
    /* Ending a transfer closes its connection, which is needless after the last byte. */
    call->stopped =
        !request->receive(request->context, &call->answer, data, length) && !body_is_complete(call);
    return call->stopped || call->wire->cancelled ? 0 : length;
}

bool wire_call_set_callbacks(struct wire_call *call)
{
    CURL *easy = call->easy;

    return !curl_easy_setopt(easy, CURLOPT_PREREQFUNCTION, note_connection) &&
           !curl_easy_setopt(easy, CURLOPT_PREREQDATA, call) &&
           !curl_easy_setopt(easy, CURLOPT_READFUNCTION, give_body) &&
           !curl_easy_setopt(easy, CURLOPT_READDATA, call) &&
           !curl_easy_setopt(easy, CURLOPT_SEEKFUNCTION, rewind_body) &&
           !curl_easy_setopt(easy, CURLOPT_SEEKDATA, call) &&
           !curl_easy_setopt(easy, CURLOPT_HEADERFUNCTION, take_header) &&
           !curl_easy_setopt(easy, CURLOPT_HEADERDATA, call) &&
           !curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, take_body) &&
           !curl_easy_setopt(easy, CURLOPT_WRITEDATA, call);
}

const char *wire_header(const struct wire_answer *answer, const char *name)
{
    size_t length = strlen(name);

    for (char **header = answer->headers; header && *header; header++) {
        if (strncasecmp(*header, name, length) == 0 && (*header)[length] == ':')
            return *header + length + 1 + strspn(*header + length + 1, " \t");
    }
    return NULL;
}

void wire_answer_done(struct wire_answer *answer)
{
    if (!answer)
        return;
    for (char **header = answer->headers; header && *header; header++)
        free(*header);
    free(answer->headers);
    free(answer->body);
    *answer = WIRE_ANSWER_INIT;
}
