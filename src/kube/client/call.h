/* SPDX-License-Identifier: Apache-2.0 */
/* Turns an asynchronous request into a blocking one, for command-line programs. */
#pragma once

#include "kube/client/client.h"

struct kube_wait {
    struct kube_client *client;
    bool done;
    bool ignores_signals;
    json_t *body;
    struct error error;
};

/* A kube_answer_function that ends the wait. Its context is the struct kube_wait. */
void kube_wait_function(const struct kube_answer *answer, const struct error *error, void *context);

/* Runs the loop until kube_wait_function() is called or a signal arrives (base/basic/interrupt.h).
 * Returns 0 or the error of the request. "interrupted": the caller must cancel the request.
 * `ret_body` may be NULL. */
int kube_wait_run(struct kube_wait *wait, json_t **ret_body, struct error *error);
