/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The HTTP server of the agent: /health, /ready and /metrics. With signalSource http also the API
 * of ChReK: POST /checkpoint and GET /checkpoints.
 */
#pragma once

#include "base/loop/loop.h"
#include "programs/agent/reconciler/reconciler.h"
#include "programs/agent/report/metrics.h"
#include "programs/agent/settings.h"

struct web;

struct web_options {
    struct loop *loop;
    const struct agent_settings *settings; /* listen_address: "[HOST]:PORT" */
    struct reconciler *reconciler;
    struct metrics *metrics;
};

/* "agent-listen" */
int web_new(const struct web_options *options, struct web **ret, struct error *error);
void web_free(struct web *web);
