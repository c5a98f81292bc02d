/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the progress of a checkpoint or restore from a pod: its stage, obstacles, and the result of
 * the agent. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "base/basic/error.h"

enum pod_stage {
    POD_WAITS_FOR_NODE,
    POD_STARTS,
    POD_RUNS,       /* the selected container runs */
    POD_IS_READY,   /* it reports that it is ready */
    POD_IS_HANDLED, /* an agent works on it */
    POD_HAS_ENDED,
    POD_STAGES
};

/* `condition`: CONDITION_CHECKPOINTED or CONDITION_RESTORED, in which agents report. `pod`: NULL if
 * it does not exist yet. */
enum pod_stage pod_stage_of(const json_t *pod, const char *container, const char *condition);

/* A problem that may disappear by itself. After `grace_sec` seconds, it counts as permanent. */
struct pod_obstacle {
    const char *code; /* "pod-unschedulable", "pod-image", "pod-start" */
    char *text;
    unsigned grace_sec;
};

/* Returns whether there is an obstacle. The caller frees the text. */
bool pod_find_obstacle(const json_t *pod, struct pod_obstacle *ret);

/* Describes how a container has ended: "ended with status 1 (OOMKilled): ...". The caller frees it.
 */
char *pod_container_end(const json_t *pod, const char *container);

/* Returns 0 if the agent has reported no failure. Otherwise, sets the error that it has reported,
 * with its code if the catalogue has it, or else "pod-agent". */
int pod_agent_error(const json_t *pod, const char *condition, struct error *error);
