/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The lease of a Job: it has the namespace and name of the Job, and the agent renews it while it
 * saves a container of the Job. Controllers that wait for the checkpoint see by the lease that an
 * agent works on it, even if the Job is complete and has no result yet.
 */
#pragma once

#include "kube/client/client.h"
#include "programs/agent/requests/pod.h"

struct job_leases; /* all leases of an agent */

/* The name of the holder contains `node`. */
struct job_leases *job_leases_new(struct kube_client *client, const char *node);

/* Acquires the lease of the Job that controls `pod`, and renews it until job_lease_drop() with the
 * same `task`. The capture does not depend on it: it continues without the lease. The Job owns the
 * lease, so that the API server removes both when no agent is left to do that. */
void job_lease_take(struct job_leases *leases, const char *task, const struct pod *pod);

/* Removes the lease from the server. */
void job_lease_drop(struct job_leases *leases, const char *task);

/* Frees all without a request to the server, where the leases expire. NULL is accepted. */
void job_leases_free(struct job_leases *leases);
