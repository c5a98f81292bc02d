/* SPDX-License-Identifier: Apache-2.0 */
/* Creates and deletes the Job that runs a pod for its checkpoint. pod_checkpoint_job() returns its
 * tree. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "base/basic/error.h"
#include "base/basic/reporter.h"
#include "kube/client/client.h"

/* Creates the Job. Replaces one of the same name that has ended. Tries again after temporary errors
 * of the server. After an error or a signal, no Job is left.
 * `*ret_job`: the Job as the server returns it, a new reference. Errors: see kube/client/client.h.
 */
int source_job_create(struct kube_client *client, const json_t *job, struct reporter *reporter,
                      json_t **ret_job, struct error *error);

/* Deletes the Job and its pod, also after a signal (kube_call_to_end()). */
int source_job_delete(struct kube_client *client, const json_t *job, struct error *error);

/* Whether the Job has succeeded or failed. */
bool source_job_has_ended(const json_t *job);
