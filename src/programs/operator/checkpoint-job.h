/* SPDX-License-Identifier: Apache-2.0 */
/* The objects of a DynamoCheckpoint: the Job whose pod is saved, and the volume claim for
 * snapshots. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "programs/operator/settings.h"

enum { CHECKPOINT_JOB_KEEP_SEC = 300 }; /* time until the Job is deleted after its end */

/* Returns the Job as a new tree, or NULL. "pod-shape": the pod template conflicts with a
 * checkpoint. */
json_t *checkpoint_job(const json_t *object, const struct operator_settings *settings,
                       struct error *error);

/* Whether the Job belongs to this DynamoCheckpoint. */
bool checkpoint_owns_job(const json_t *object, const json_t *job);

/* The time of its end in microseconds since 1970; 0: still running. */
int64_t checkpoint_job_end(const json_t *job);

/* Returns the volume claim of the settings as a new tree. */
json_t *checkpoint_claim(const struct operator_settings *settings, const char *namespace);
