/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The results of earlier operations on the container of an order, from the journal. The reconciler
 * talks to the network, so an attacker could control it. Therefore its order only names an
 * operation. Whether the operation is still needed, and whether the workload is notified of success
 * or failure, follows from the journal.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "base/basic/error.h"
#include "programs/agent/requests/order.h"

struct outcome {
    json_t *successes; /* ids of the containers with a success; NULL: none */
    json_t *failure;   /* the result of the last failure; NULL: none */
};

#define OUTCOME_INIT ((struct outcome){0})

void outcome_done(struct outcome *outcome);

/* Adds the result of an earlier operation, if it has the kind, pod and container of `order`. The
 * kind of an ORDER_NOTIFY is that of the operation whose result it reports. */
void outcome_add(struct outcome *outcome, const struct order *order, const struct order *earlier,
                 const json_t *result);

/* Replaces `success` and `problem` of an ORDER_NOTIFY. "pod-asks-not": there is no result to
 * report. "pod-done": the operation has succeeded before. */
int outcome_settle(const struct outcome *outcome, struct order *order, const char *container_id,
                   struct error *error);

/* Whether the journal must keep a result: it is the only proof that an operation has succeeded, and
 * its container still runs. */
bool outcome_is_needed(const struct order *order, const json_t *result);
