/* SPDX-License-Identifier: Apache-2.0 */
/* The kinds of attempts (attempt.h). Their context is a struct auto_work. */
#pragma once

#include "data/store/store.h"
#include "operations/hooks/options.h"
#include "programs/snapshotctl/auto/attempt.h"
#include "programs/snapshotctl/auto/history.h"

/* Everything is borrowed. */
struct auto_work {
    const struct auto_request *request;
    const char *id;
    const struct auto_identity *identity;
    const struct history *history;
    const struct supervisor_owner *owner; /* or NULL */
    /* For a save: */
    const char *name;      /* of the workload */
    pid_t root;            /* its first process */
    uint64_t started_usec; /* since 1970 */
    uint64_t replaced;     /* the newest version before the start; 0: none */
    bool shares_nothing;   /* with that */
};

/* Restores the newest version. Values: "version" as soon as that is known; after a success the
 * "name" and the "supervisor" of the workload, and maybe "age" and "services" (kube/auto/origin.h).
 * If there is no version, "former" says that the former id has one for this number of processors.
 * If an edit has outdated the version, "files" is from changed_files_digest(). */
void auto_restore(struct attempt_child *child);

/* Saves a workload when it is ready, and lets it continue. Values after a success: "version",
 * "bytes", and the number of other ids that were "displaced". Until it is ready, "wait" has the
 * "action", and the "status" and the error of its last attempt (hook_attempt_observer). */
void auto_save(struct attempt_child *child);

/* Only waits until a workload is ready, with the same "wait". */
void auto_await_ready(struct attempt_child *child);

/* The store is given up after a share of the cold start. Also returns the quota of
 * struct cache_options, unless `ret_quota` is NULL. */
int auto_work_open_store(const struct auto_work *work, struct store **ret_store,
                         uint64_t *ret_quota, struct error *error);

/* `*ret_version` is 0 if the store has none. */
int auto_work_find_newest(const struct auto_work *work, struct store *store, uint64_t *ret_version,
                          struct error *error);

/* For the workload of a cold start. */
struct hooks_options auto_work_hooks(const struct auto_work *work);
