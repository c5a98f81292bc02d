/* SPDX-License-Identifier: Apache-2.0 */
/* Pods of a simulated node. They change as a kubelet and users would change them, and each change
 * is published to the API server. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "fake-server.h"
#include "programs/agent/requests/protocol.h"

#define PODS_PATH "/api/v1/namespaces/sim/pods"
#define JOBS_PATH "/apis/batch/v1/namespaces/sim/jobs"
#define LEASES_PATH "/apis/coordination.k8s.io/v1/namespaces/sim/leases"

enum life { LIFE_PENDING, LIFE_INITIALIZED, LIFE_RUNNING, LIFE_ENDED, LIFE_GONE };

struct sim_pod {
    char name[32], uid[64], id[80]; /* of its container */
    unsigned number;
    enum request_kind kind;
    enum protocol protocol;
    bool job;
    bool job_replaced; /* by a later one of the same name */
    enum life life;
    bool ready, failed, deleted, labelled, mistaken;
    unsigned restarts;

    /* The results of operations, from the view of the executor. */
    unsigned running;     /* at this moment */
    bool asks;            /* whether the pod asked for the last order when that began */
    unsigned failures[2]; /* by kind: failed attempts since the last success */
    unsigned losses[2];   /* the same for killed operations */
    bool failed_for_good[2], succeeded[2];
    char failed_id[80]; /* container of the last failed restore; "": not known */
    bool permanent;     /* it would fail in each container */
    unsigned retries;   /* containers in which this agent has tried a failed restore again */
    bool silent[2];     /* the last attempt failed without notifying the workload */
    bool notified[2], notified_success[2]; /* whether an ORDER_NOTIFY has notified the workload */
};

void sim_pod_make(struct sim_pod *pod, struct fake_server *server, unsigned number,
                  uint64_t *random);

/* One step of its life. */
void sim_pod_step(struct sim_pod *pod, struct fake_server *server, uint64_t *random);

/* To where it stays. */
void sim_pod_calm(struct sim_pod *pod, struct fake_server *server);

/* Deletes the pod; a second call removes it. */
void sim_pod_delete(struct sim_pod *pod, struct fake_server *server);

/* Changes the request: to nothing and back, or from a capture to a restore. */
void sim_pod_relabel(struct sim_pod *pod, struct fake_server *server, bool labelled);
/* Makes the id of the snapshot invalid, or valid again. */
void sim_pod_mistake(struct sim_pod *pod, struct fake_server *server);
void sim_pod_advance(struct sim_pod *pod, struct fake_server *server);

/* Deletes its Job, and creates another one with the same name. */
void sim_pod_replace_job(struct sim_pod *pod, struct fake_server *server);

/* The program of the container ends. */
void sim_pod_end(struct sim_pod *pod, struct fake_server *server, bool failed);

/* The object on the API server. NULL: it was removed. */
const json_t *sim_pod_object(const struct sim_pod *pod, const struct fake_server *server);
const json_t *sim_pod_job(const struct sim_pod *pod, const struct fake_server *server);

/* The Job that has replaced its own. NULL: none */
const json_t *sim_pod_later_job(const struct sim_pod *pod, const struct fake_server *server);
