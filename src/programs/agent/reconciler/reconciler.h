/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The reconciler follows the pods of the node, sends orders to the executor, and reports their
 * results to the API server. Its process has no privileges on the machine.
 */
#pragma once

#include "kube/client/client.h"
#include "programs/agent/node/node.h"
#include "programs/agent/report/metrics.h"
#include "programs/agent/requests/order.h"
#include "programs/agent/settings.h"

struct reconciler;

struct reconciler_options {
    struct loop *loop;
    struct kube_client *client; /* borrowed; NULL: no API server (signalSource http) */
    const struct agent_settings *settings;
    int channel; /* socket to the executor; owned from now on */
    struct metrics *metrics;
    void (*broken)(const struct error *error, void *context); /* the executor has ended */
    void *context;
};

int reconciler_new(const struct reconciler_options *options, struct reconciler **ret,
                   struct error *error);
void reconciler_free(struct reconciler *reconciler);

/* Whether it knows the pods of the node. */
bool reconciler_is_synced(const struct reconciler *reconciler);

/* Whether the API server has answered in the last 15 minutes. True without an API server. */
bool reconciler_is_connected(const struct reconciler *reconciler);

/* Carries out an order of the HTTP API. `order` is borrowed and has no key yet. Calls `done` once,
 * with the result. */
typedef void reconciler_result_function(const json_t *result, void *context);
void reconciler_order(struct reconciler *reconciler, const struct order *order,
                      reconciler_result_function *done, void *context);

/* For metrics. */
struct node_numbers reconciler_numbers(const struct reconciler *reconciler);
