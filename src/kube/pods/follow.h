/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shows the progress of a pod to a waiting user. Each stage is a phase of the reporter, and
 * obstacles are notes. An obstacle that persists ends the wait with an error.
 */
#pragma once

#include <jansson.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "base/basic/reporter.h"
#include "kube/client/client.h"
#include "kube/pods/progress.h"

/* Query parameter: the server refuses unknown members, like for kubectl. */
#define POD_STRICTLY "fieldValidation=Strict"

struct pod_follower {
    struct kube_client *client;
    struct reporter *reporter; /* may be NULL */
    const char *container;
    const char *condition;     /* kube/pods/progress.h */
    const char *const *phases; /* name of the phase for each stage; NULL: same as before */

    /* Internal: */
    const char *phase;
    uint64_t phase_usec, events_usec, obstacle_usec;
    struct pod_obstacle obstacle;
    bool from_events, probe_reported;
};

/* Reports changes of the pod; NULL if it does not exist yet. "pod-unschedulable", "pod-image",
 * "pod-start": the obstacle has persisted for too long; "interrupted" */
int pod_follow(struct pod_follower *follower, const json_t *pod, struct error *error);

/* For a caller that stops waiting: sets the current obstacle as the error. Returns 0 if there is
 * none. */
int pod_obstacle_error(const struct pod_follower *follower, const json_t *pod, struct error *error);

/* Ends the current phase of the reporter. */
void pod_follower_done(struct pod_follower *follower);

/* Reports the last lines of a container's log as notes. Ignores errors, such as missing rights. */
void pod_show_log(struct kube_client *client, const json_t *pod, const char *container,
                  struct reporter *reporter);

/* Reads one object. `*ret` is NULL after a temporary failure of the server. */
int pod_read_object(struct kube_client *client, const char *path, const char *query, json_t **ret,
                    struct error *error);
