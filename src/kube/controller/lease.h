/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leases of coordination.k8s.io/v1, which only one instance can have at a time.
 *
 * The clocks of machines may differ, so dates in a lease are not compared. An instance takes over a
 * lease only if it has not changed for its whole duration, by the instance's own clock. A holder
 * that can't renew the lease stops its work earlier: after two thirds of the duration, counted from
 * the moment before it sent its last successful renewal. So two instances never work at the same
 * time.
 */
#pragma once

#include <stdbool.h>

#include "kube/client/client.h"

struct kube_lease;

struct kube_lease_options {
    const char *namespace;
    const char *name;
    const char *holder;    /* unique name of this instance; must change after a restart */
    unsigned duration_sec; /* 0: 15 */
    const json_t *labels;  /* for a new lease; may be NULL */
    const json_t *owners;  /* ownerReferences of a new lease; may be NULL */

    /* The functions may release or free the lease. */
    void (*acquired)(void *context);

    /* The lease is lost. "kube-lease-held": another instance has it. "kube-lease-lost": it was not
     * renewed in time. Tries to acquire it again. */
    void (*lost)(const struct error *error, void *context);
    void *context;
};

/* Starts to acquire the lease. Texts are copied. */
struct kube_lease *kube_lease_new(struct kube_client *client,
                                  const struct kube_lease_options *options);

bool kube_lease_is_acquired(const struct kube_lease *lease);

/* Releases the lease, so that other instances need not wait until it expires. The caller must have
 * stopped its work. `released` (may be NULL) is called when the server has answered, at the latest
 * after a few seconds. Then free the lease. */
void kube_lease_release(struct kube_lease *lease, void (*released)(void *context));

/* Does not notify the server: other instances wait until the lease expires. Accepts NULL. */
void kube_lease_free(struct kube_lease *lease);
