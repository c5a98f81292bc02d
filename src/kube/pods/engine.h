/* SPDX-License-Identifier: Apache-2.0 */
/* The engine and the profile that the annotations of a pod choose (docs/reference/pods.md). `pod`:
 * a tree with `metadata`. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "base/basic/error.h"
#include "host/engine/profile.h"

struct pod_engine {
    struct engine_choice choice; /* its name is borrowed from the pod */
    json_t *profile;
};

/* Whether the annotations ask for hooks. */
bool pod_has_hooks(const json_t *pod);

/* With LABEL_AUTO, and without a snapshot of the user's choice, the default is ENGINE_AUTO.
 * Other pods without a choice get a profile only for a worker that needs a Job.
 * "profile-invalid", and the errors of engine_choice_check() */
int pod_engine_read(const json_t *pod, struct pod_engine *ret_engine, struct error *error);

void pod_engine_done(struct pod_engine *engine);

/* The profile of a container: a new reference, or NULL. An engine is looked for only in the command
 * and the arguments in the pod. Errors: as above. */
int pod_engine_profile(const json_t *pod, const json_t *container, json_t **ret_profile,
                       struct error *error);

/* Refuses a worker whose command or `env` already shows that the agent would refuse it, before a
 * Job has loaded its model. `profile`: that of the container, or NULL. "engine-unsupported" */
int pod_engine_check_worker(const json_t *pod, const json_t *container, const json_t *profile,
                            struct error *error);
