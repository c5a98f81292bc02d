/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client for the Kubernetes API: JSON requests, and streams of lines (watches). It works in an
 * event loop and never blocks; only kube_call() does, for command-line programs. The size of
 * answers is limited, and their form is checked.
 *
 * The client repeats a request in two cases: once with a new token after status 401, and after the
 * time in Retry-After if the server limits the rate (429 or 503), until the request times out. It
 * repeats nothing else, because the server may have executed the request; see kube/client/update.h
 * and kube/controller/queue.h.
 *
 * Errors:
 *   "kube-unreachable"   no connection, or connection lost  its errno, or -EHOSTUNREACH
 *   "kube-untrusted"     invalid certificate                -EKEYREJECTED
 *   "kube-timeout"       no complete answer in time               -ETIMEDOUT
 *   "kube-unauthorized"  401                                      -EACCES
 *   "kube-forbidden"     403                                      -EPERM
 *   "kube-not-found"     404                                      -ENOENT
 *   "kube-exists"        409 AlreadyExists                        -EEXIST
 *   "kube-conflict"      409, and 412                             -EBUSY
 *   "kube-gone"          410                                      -ESTALE
 *   "kube-invalid"       400, 405, 406, 415, 422, any other 4xx   -EINVAL
 *   "kube-throttled"     429                                      -EAGAIN
 *   "kube-server"        5xx                                      -EREMOTEIO
 *                        or 403 within 30 s of "kube-unreachable"
 *   "kube-too-large"     413, or an answer larger than accepted   -EMSGSIZE
 *   "kube-protocol"      not an answer of the API           -EBADMSG
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>

#include "base/basic/error.h"
#include "base/http/transport.h"
#include "base/loop/loop.h"
#include "kube/client/config.h"

#define KUBE_ANSWER_MAXIMUM ((size_t)16 << 20)
#define KUBE_LINE_MAXIMUM ((size_t)8 << 20)
#define KUBE_TIMEOUT_MSEC 30000

#define KUBE_MERGE_PATCH "application/merge-patch+json"
#define KUBE_STRATEGIC_PATCH "application/strategic-merge-patch+json"

struct kube_client;
struct kube_handle; /* a pending request */

/* The client owns `config` from now on. */
int kube_client_new(struct loop *loop, struct kube_config *config, struct kube_client **ret,
                    struct error *error);

/* The same with another transport, which the client then owns. `config` may be NULL (no token). */
struct kube_client *kube_client_over(struct loop *loop, struct kube_config *config,
                                     struct http_transport transport);

/* Cancels pending requests. Accepts NULL. */
void kube_client_free(struct kube_client *client);

struct loop *kube_client_loop(const struct kube_client *client);

struct kube_request {
    const char *method;       /* NULL: GET */
    const char *path;         /* encoded: kube_path() */
    const char *query;        /* encoded, without '?'; NULL: none */
    const char *content_type; /* of the body; NULL: application/json */
    const json_t *body;       /* may be NULL; not used after the call returns */
    unsigned timeout_msec; /* 0: KUBE_TIMEOUT_MSEC. For a stream: the maximum time without data */
    size_t maximum;        /* size of the answer or of a line in bytes; 0: the maximum above */
};

struct kube_answer {
    int status;                /* HTTP status; 0: no answer */
    json_t *body;              /* borrowed; may be NULL */
    unsigned retry_after_msec; /* 0: the server did not say */
};

/* Receives the answer to a request. `error` is NULL if the status is 2xx and the body is a JSON
 * object or empty. Otherwise, answer->body is a Status object or NULL. Both belong to the client.
 * The function may send and cancel requests, but must not free the client. */
typedef void kube_answer_function(const struct kube_answer *answer, const struct error *error,
                                  void *context);

/* Sends a request, which is copied. `function` is called once, after this call has returned, unless
 * the request is cancelled. It also receives errors of the sending itself. `*ret` is valid until
 * `function` is called; `ret` may be NULL. */
void kube_send(struct kube_client *client, const struct kube_request *request,
               kube_answer_function *function, void *context, struct kube_handle **ret);

/* Receives each line of a stream without its newline. It may modify the line, and may cancel the
 * stream. A negative result ends the stream with "kube-protocol". */
typedef int kube_line_function(char *line, size_t length, void *context);

/* Sends a GET request whose answer is a stream of lines. `end` is called once, unless the stream is
 * cancelled; its error is NULL if the server ended the stream normally. */
void kube_stream(struct kube_client *client, const struct kube_request *request,
                 kube_line_function *line, kube_answer_function *end, void *context,
                 struct kube_handle **ret);

/* Cancels a request; its function is not called. Accepts NULL. */
void kube_cancel(struct kube_handle *handle);

/* For command-line programs: sends a request and runs the loop until the answer arrives.
 * `*ret_body` is a new reference, or NULL without a body; `ret_body` may be NULL. */
int kube_call(struct kube_client *client, const struct kube_request *request, json_t **ret_body,
              struct error *error);

/* The same for a page of a list. `*next`: "" for the first page, then the token of the next one,
 * and "" again after the last; the caller frees it. `*ret_items` is a new reference. */
int kube_call_page(struct kube_client *client, const char *path, char **next, json_t **ret_items,
                   struct error *error);

/* The same, also after a signal. For requests that create what the program has to remove at its
 * end, and for those that remove it. */
int kube_call_to_end(struct kube_client *client, const struct kube_request *request,
                     json_t **ret_body, struct error *error);

/* The same for a stream of lines, such as a log. */
int kube_call_lines(struct kube_client *client, const struct kube_request *request,
                    kube_line_function *line, void *context, struct error *error);

/* Waits in such a program while the loop runs. "interrupted" */
int kube_pause(struct kube_client *client, unsigned msec, struct error *error);
