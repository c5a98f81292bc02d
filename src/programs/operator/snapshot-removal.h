/* SPDX-License-Identifier: Apache-2.0 */
/* Deletes a snapshot together with an object of the cluster. The operator has no access to the
 * store, so a Job in the namespace of the object does it. */
#pragma once

#include <stdbool.h>

#include "programs/operator/planner.h"
#include "programs/operator/settings.h"

/* Plans the next step for plan->object. Returns true when the snapshot is deleted, or if the
 * namespace has no access to the store. `finalizer`: keeps the object until then; failures name
 * it. */
bool snapshot_removal_plan(struct plan *plan, const char *id,
                           const struct operator_settings *settings, const char *finalizer);
