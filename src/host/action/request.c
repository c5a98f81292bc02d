/* SPDX-License-Identifier: Apache-2.0 */
/* An action that is an HTTP request. */
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <string.h>
#include <strings.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/http/client.h"
#include "host/action/enter.h"
#include "host/action/form.h"
#include "host/action/kinds.h"

enum { OWN_HEADERS = 3 };

static const struct http_codes workload_codes = {.unreachable = "hook-failed",
                                                 .untrusted = "hook-failed",
                                                 .timeout = "hook-timeout",
                                                 .too_large = "hook-failed",
                                                 .protocol = "hook-failed"};

struct answer_reader {
    struct loop *loop;
    struct step_output *output;
    struct error *error;
};

static void read_answer_head(const struct http_head *head, void *context)
{
    struct answer_reader *reader = context;

    reader->output->status = head->status;
}

static int read_answer_data(const char *data, size_t length, void *context)
{
    struct answer_reader *reader = context;

    return step_output_append(reader->output, data, length);
}

static void read_answer_end(const struct error *failure, void *context)
{
    struct answer_reader *reader = context;

    loop_stop(reader->loop,
              failure ? error_set(reader->error, failure->code, 0, "%s", failure->message) : 0);
}

static void add_default_header(struct http_header *headers, const char *name, const char *value)
{
    while (headers->name && strcasecmp(headers->name, name) != 0)
        headers++;
    if (!headers->name)
        *headers = (struct http_header){name, value};
}

/* The caller frees the array, which borrows its texts. `authorization` may be NULL. */
static struct http_header *list_request_headers(const json_t *http, const char *authorization)
{
    json_t *given = json_object_get(http, "headers"), *value;
    struct http_header *headers =
        allocate((json_object_size(given) + OWN_HEADERS + 1) * sizeof *headers);
    const char *name;
    size_t count = 0;

    json_object_foreach(given, name, value) headers[count++] =
        (struct http_header){name, json_string_value(value)};
    add_default_header(headers, "Connection", "close");
    /* An empty value removes the type that libcurl would add. */
    add_default_header(headers, "Content-Type",
                       json_object_get(http, "body") ? "application/json" : "");
    if (authorization)
        add_default_header(headers, "Authorization", authorization);
    return headers;
}

static int start_hook_request(const struct hook_attempt *attempt, struct http_transport client,
                              struct answer_reader *reader)
{
    const json_t *http = json_object_get(attempt->action, "http");
    const json_t *value = json_object_get(http, "body");
    const struct http_receiver receiver = {read_answer_head, read_answer_data, read_answer_end,
                                           reader};
    CLEANUP(free_ptr) char *body = value ? json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY) : NULL;
    CLEANUP(free_ptr) char *bearer = attempt->key ? text_format("Bearer %s", attempt->key) : NULL;
    CLEANUP(free_ptr) struct http_header *headers = list_request_headers(http, bearer);
    struct http_request request = {.method = action_method(attempt->action),
                                   .target = json_member_text(http, "path"),
                                   .headers = headers};
    void *exchange;

    if (value && !body)
        return error_set(reader->error, "out-of-memory", ENOMEM, "Can't encode the request");
    /* Some servers wait for the body of a POST that has no Content-Length. */
    if (body || !text_equal(request.method, "GET"))
        request.body = (struct http_body){body ? body : "", body ? strlen(body) : 0};
    return client.ops->start(client.self, &request, &receiver, &exchange, reader->error);
}

/* Lets connect(2) succeed without any effect. This process has its only connection already, and
 * libcurl 7.88 would fail when it connects that socket once more. */
static int disable_connect(struct error *error)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_connect, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    const struct sock_fprog program = {.len = sizeof code / sizeof code[0], .filter = code};

    if (prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) < 0)
        return error_set(error, "hook-unsafe", errno, "Can't install a seccomp filter");
    return 0;
}

static int exchange_without_rights(struct hook_step *step, struct step_output *output,
                                   struct error *error)
{
    const struct http_server server = {.url = step->context,
                                       .kind = "HTTP server",
                                       .codes = &workload_codes,
                                       .proxy = "",
                                       .insecure = true,
                                       .connection = &step->fd};
    struct answer_reader reader = {.output = output, .error = error};
    struct http_transport client = {0};
    int r = workload_enter_network(step->attempt, error);

    if (r == 0)
        r = disable_connect(error);
    if (r == 0)
        r = loop_new(NULL, &reader.loop, error);
    if (r == 0)
        r = http_client_new(reader.loop, &server, &client, error);
    if (r == 0)
        r = start_hook_request(step->attempt, client, &reader);
    /* The process ends next, which releases the client and the loop. */
    return r < 0 ? r : loop_run(reader.loop);
}

int hook_request_send(const struct hook_attempt *attempt, const struct hook_address *address,
                      struct hook_connections *connections, struct hook_answer *ret_answer,
                      struct error *error)
{
    const char *scheme = json_member_text(json_object_get(attempt->action, "http"), "scheme");
    CLEANUP(free_ptr) char *host = hook_address_text(address);
    CLEANUP(free_ptr) char *url = text_format("%s://%s", *scheme ? scheme : "http", host);
    struct hook_step step = {
        .work = exchange_without_rights, .attempt = attempt, .context = url, .fd = -1};
    int r;

    /* Loading takes longer than most requests, so it is not left to each child. */
    if (!http_library_try_load())
        return error_set(error, "installation-broken", ENOENT, "Can't load libcurl");
    if (!hook_connections_have_room(connections))
        return error_set(error, "hook-failed", EBUSY,
                         "The workload has neither answered nor closed %d connections",
                         HOOK_CONNECTIONS_MAXIMUM);
    r = hook_address_connect(attempt, address, &step.fd, error);
    if (r < 0)
        return r;
    r = hook_step_run(step, ret_answer, NULL, error);
    hook_connections_add(connections, step.fd);
    return r;
}
