/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Plans the next step for a DynamoCheckpoint, without side effects: reads objects and returns
 * changes.
 *
 *   Pending -> (a Job that runs its pod once) -> Creating -> (the agent confirms) -> Ready
 *
 * Only permanent errors lead to Failed. Ready and Failed are final, until the annotation
 * nvidia.com/snapshot-artifact-version requests another version.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "programs/operator/planner.h"
#include "programs/operator/settings.h"

extern const struct kube_resource dynamo_checkpoints;

/* Annotation of the Job's pod: the name of the DynamoCheckpoint. */
#define ANNOTATION_CHECKPOINT_NAME "nvidia.com/dynamo-checkpoint-name"

/* The state of the Job's pod. */
struct checkpoint_pod {
    bool refused; /* an agent could not save it */
    char *text;   /* the reason, or what the pod waits for; may be NULL */
};

struct checkpoint_facts {
    const char *owner; /* another DynamoCheckpoint that has the same id and priority; or NULL */
    bool owner_leaves; /* its deletion has begun */
    bool shared;       /* another DynamoCheckpoint uses its snapshot */
    const struct checkpoint_pod *pod; /* may be NULL */
    const char
        *lasting_job; /* a Job that has ended but is not deleted automatically yet; or NULL */
    const struct operator_settings *settings;
};

/* Returns the id of its snapshot. The caller frees it. */
char *checkpoint_id(const json_t *object);

/* Returns the name of its Job. The caller frees it. */
char *checkpoint_job_name(const json_t *object);

/* Whether it is in a final state: Ready, Failed, or deleted. */
bool checkpoint_is_settled(const json_t *object);

/* Plans the next step for plan->object. */
void checkpoint_plan(struct plan *plan, const struct checkpoint_facts *facts);

struct checkpoint_pod *checkpoint_pod_read(const json_t *pod);
void checkpoint_pod_free(struct checkpoint_pod *pod); /* accepts NULL */
