/* SPDX-License-Identifier: Apache-2.0 */
/* Metrics of the agent, in the text format of Prometheus (prometheus.io, "Exposition formats"). */
#pragma once

#include <jansson.h>

#include "programs/agent/requests/protocol.h"

struct metrics;
struct node_numbers;

struct metrics *metrics_new(const char *node);
void metrics_free(struct metrics *metrics);

/* Counts the result of an operation (programs/agent/operations/operation.h). */
void metrics_count_result(struct metrics *metrics, enum request_kind kind, const json_t *result);

/* Counts a snapshot that was read into memory, or could not be. */
void metrics_count_prefetch(struct metrics *metrics, const json_t *result);

/* Counts a failed request to the API server. */
void metrics_count_trouble(struct metrics *metrics);

/* Returns the page. The caller frees it. */
char *metrics_text(const struct metrics *metrics, const struct node_numbers *numbers, int synced);
