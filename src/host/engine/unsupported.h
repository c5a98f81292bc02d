/* SPDX-License-Identifier: Apache-2.0 */
/* Engines that can't be saved: the members `unsupported`, `clientCertificate` and `needsJob` of a
 * profile. */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"
#include "host/action/action.h"

/* Refuses an engine by its arguments. `profile` may be NULL. "engine-unsupported" */
int profile_check_arguments(const json_t *profile, const struct hook_target *target,
                            struct error *error);

/* Refuses a worker that only a Job can save to the flag and the label, whose source goes on to
 * serve. `profile` may be NULL. "engine-unsupported" */
int profile_check_gated(const json_t *profile, struct error *error);

/* Refuses it by a message that quotes its answer to a prepare. "engine-unsupported" */
int profile_check_refusal(const json_t *profile, const char *message, struct error *error);
