/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes the snapshot together with its DynamoCheckpoint (deletion policy "Delete"). The operator
 * has no access to the store, so a Job deletes the snapshot. Until then, a finalizer keeps the
 * DynamoCheckpoint.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "programs/operator/checkpoint.h"

#define CHECKPOINT_FINALIZER "nvidia.com/checkpoint-artifact"
#define ANNOTATION_DELETION "nvidia.com/dynamo-checkpoint-deletion-policy"

/* Whether the object has the finalizer. */
bool checkpoint_holds_snapshot(const json_t *object);

/* Whether the object needs the finalizer but does not have it. */
bool checkpoint_lacks_finalizer(const json_t *object, const struct operator_settings *settings);

/* Returns all finalizers of the object, with or without this one, as a new tree. */
json_t *checkpoint_finalizers(const json_t *object, bool with);

/* Plans the next step for an object that is being deleted. */
void checkpoint_removal_plan(struct plan *plan, const struct checkpoint_facts *facts);
