/* SPDX-License-Identifier: Apache-2.0 */
/* Restores snapshots into new or existing pods. */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"
#include "base/basic/reporter.h"
#include "kube/client/client.h"
#include "kube/pods/shape.h"

/* Like pod_shape_target(), for a single pod without a controller: its default restart policy is
 * "Never". */
int pod_restore_shape(json_t *pod, const struct pod_shape *shape, enum pod_start start,
                      struct error *error);

/* Creates a pod. `*ret_pod`: the pod as the server returns it, a new reference. Errors: see
 * kube/client/client.h. */
int pod_restore_create(struct kube_client *client, const json_t *pod, json_t **ret_pod,
                       struct error *error);

/* Requests the restore of a snapshot into an existing pod that waits for one (pod_name_target()).
 * "pod-spent": an earlier restore into this pod has failed, or was from another snapshot. */
int pod_restore_into(struct kube_client *client, const char *namespace, const char *name,
                     const struct pod_shape *shape, json_t **ret_pod, struct error *error);

/* Waits until the snapshot is restored into all selected containers of the pod. Does not delete the
 * pod after an error. Errors: "pod-unschedulable", "pod-image", "pod-start"; "pod-ended";
 * "pod-timeout"; the code that the agent reports, or "pod-agent"; "interrupted" */
int pod_restore_wait(struct kube_client *client, const json_t *pod, unsigned timeout_sec,
                     struct reporter *reporter, struct error *error);
