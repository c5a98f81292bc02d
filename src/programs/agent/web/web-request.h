/* SPDX-License-Identifier: Apache-2.0 */
/* An HTTP request and its answer, which may take as long as a checkpoint. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "base/http/listener.h"
#include "programs/agent/reconciler/reconciler.h"
#include "programs/agent/report/metrics.h"
#include "programs/agent/settings.h"

struct web_services {
    const struct agent_settings *settings;
    struct reconciler *reconciler;
    struct metrics *metrics;
    struct http_listener *server;
};

struct web_request;

struct web_request *web_request_new(const struct web_services *services,
                                    struct MHD_Connection *connection, const char *method,
                                    const char *path);

/* Adds a part of the body. */
void web_request_data(struct web_request *request, const char *data, size_t length);

/* Answers a complete request. If that needs an operation, it is called again after its end. 0 or
 * -EIO.
 */
int web_request_answer(struct web_request *request);

/* The connection has ended. An operation continues without it. NULL is accepted. */
void web_request_free(struct web_request *request);
