/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/operator/auto/removal.h"

#include <inttypes.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "kube/client/update.h"
#include "programs/operator/plan/snapshot-removal.h"

/* Owners are not watched, because a cluster may have very many. They are read at least so often. */
#define RECHECK_USEC ((int64_t)3600 * 1000000)
/* A pod that has not reported the result of its restore by then has lost its agent. */
#define READER_USEC ((int64_t)3600 * 1000000)
/* For the last answers of an earlier leader, which the caches of this one may not show yet. */
#define CACHE_USEC ((int64_t)10 * 1000000)

static const struct kube_resource owning_sets = {"apps/v1", "replicasets"},
                                  owning_deployments = {"apps/v1", "deployments"},
                                  owning_stateful_sets = {"apps/v1", "statefulsets"};

/* Returns the object if it has this uid. NULL also while it must be read, which voids the plan. */
static const json_t *lookup_owner(struct plan *plan, const struct kube_resource *resource,
                                  const char *name, const char *uid)
{
    const json_t *object = NULL;

    if (name && *name)
        (void)plan_lookup(plan, resource, name, &object);
    return object && text_equal(kube_uid(object), uid) ? object : NULL;
}

/* Whether `b` has all labels or annotations of `a` that concern snapshots. */
static bool has_snapshot_keys(json_t *a, const json_t *b)
{
    const char *key;
    json_t *value;

    json_object_foreach(a, key, value)
    {
        if (text_starts_with(key, "nvidia.com/snapshot-") &&
            !json_equal(value, json_object_get(b, key)))
            return false;
    }
    return true;
}

/* Other labels and annotations don't change the id. `kubectl rollout restart` sets one. */
static bool is_same_template(const json_t *a, const json_t *b)
{
    static const char *const maps[] = {"labels", "annotations"};

    for (size_t i = 0; i < sizeof maps / sizeof maps[0]; i++) {
        json_t *of_a = kube_get(a, "metadata", maps[i]), *of_b = kube_get(b, "metadata", maps[i]);

        if (!has_snapshot_keys(of_a, of_b) || !has_snapshot_keys(of_b, of_a))
            return false;
    }
    return json_equal(kube_get(a, "spec"), kube_get(b, "spec"));
}

static bool replica_set_is_current(struct plan *plan, const struct auto_owner *owner)
{
    const json_t *set = lookup_owner(plan, &owning_sets, owner->name, owner->uid), *deployment;
    const json_t *parent =
        kube_find(kube_get(set, "metadata", "ownerReferences"), "kind", "Deployment");

    if (!parent)
        return set != NULL;
    deployment = lookup_owner(plan, &owning_deployments, kube_text(parent, "name"),
                              kube_text(parent, "uid"));
    return is_same_template(kube_get(deployment, "spec", "template"),
                            kube_get(set, "spec", "template"));
}

/* Whether the owner would make its next pod from this template, as far as the operator can know. */
static bool owner_is_current(struct plan *plan, const struct auto_owner *owner)
{
    const json_t *set;

    if (text_equal(owner->kind, "ReplicaSet"))
        return replica_set_is_current(plan, owner);
    if (!text_equal(owner->kind, "StatefulSet") || !*owner->revision)
        return true;
    set = lookup_owner(plan, &owning_stateful_sets, owner->name, owner->uid);
    /* During a partitioned update, both templates make pods. A restart makes a new revision, so a
     * StatefulSet that is restarted with zero replicas counts as changed. */
    return text_equal(kube_text(set, "status", "updateRevision"), owner->revision) ||
           text_equal(kube_text(set, "status", "currentRevision"), owner->revision);
}

static bool template_is_current(struct plan *plan, const struct auto_status *status)
{
    /* A template that was skipped belongs to one pod, and has no snapshot to keep. */
    for (size_t i = 0; !status->skipped && i < status->owner_count; i++) {
        if (owner_is_current(plan, &status->owners[i]))
            return true;
    }
    return false;
}

void auto_expiry_plan(struct plan *plan, const struct auto_status *status,
                      const struct auto_facts *facts, const struct operator_settings *settings)
{
    int64_t unused = plan->now_usec - status->unused_usec, left;
    int64_t keep_unused = (int64_t)settings->keep_unused_sec * 1000000;
    int64_t keep_idle = (int64_t)settings->keep_idle_sec * 1000000;
    const char *reason = NULL;

    if (unused >= keep_idle)
        reason = "No pod has used the snapshot for auto.keepIdle";
    else if (unused >= keep_unused && facts->superseded)
        reason = "No pod has used the snapshot for auto.keepUnused, and later pods have had "
                 "another image";
    else if (unused >= keep_unused && !template_is_current(plan, status))
        reason =
            "No pod has used the snapshot for auto.keepUnused, and no workload has its template";
    if (reason) {
        changes_remove(plan->changes, &auto_snapshot_resource, plan->object);
        changes_event(plan->changes, plan->object, KUBE_EVENT_NORMAL, "Expired", reason);
        return;
    }
    if (unused < keep_unused)
        left = keep_unused - unused;
    else
        left = keep_unused < RECHECK_USEC ? keep_unused : RECHECK_USEC;
    plan->again_usec = (uint64_t)(left < keep_idle - unused ? left : keep_idle - unused);
}

/* Keeps an earlier time that the plan has. */
static void plan_again_at(struct plan *plan, int64_t date_usec)
{
    uint64_t usec = (uint64_t)(date_usec - plan->now_usec);

    if (!plan->again_usec || usec < plan->again_usec)
        plan->again_usec = usec;
}

/* An answer that the cache does not show yet may be on its way, and name an earlier version. */
static bool may_read_other_version(const struct auto_pod *pod, uint64_t current)
{
    if (pod->ended || pod->report.state >= AUTO_RESTORED)
        return false;
    if (!pod->answered || pod->answer.action == AUTO_WAIT)
        return true;
    return pod->answer.action == AUTO_RESTORE && pod->answer.version != current;
}

/* Whether a pod may read a version that was given up at `since_usec`, now or when its container
 * starts. `current`: the version that stays; 0: none. */
static bool await_readers(struct plan *plan, const struct auto_facts *facts, uint64_t current,
                          int64_t since_usec)
{
    if (plan->now_usec < since_usec + CACHE_USEC) {
        plan_again_at(plan, since_usec + CACHE_USEC);
        return true;
    }
    if (facts->answers_are_stale) /* the watch leads to the next plan */
        return true;
    for (size_t i = 0; i < facts->pod_count && plan->now_usec < since_usec + READER_USEC; i++) {
        if (may_read_other_version(facts->pods[i], current)) {
            plan_again_at(plan, since_usec + READER_USEC);
            return true;
        }
    }
    return false;
}

bool auto_purge_plan(struct plan *plan, const struct auto_status *status,
                     const struct auto_facts *facts, const struct operator_settings *settings)
{
    const struct auto_version *version = &status->version;

    if (settings->storage_type == STORAGE_PVC || !operator_deletes_snapshots(settings) ||
        version->number <= version->purged + 1)
        return false;
    if (!await_readers(plan, facts, version->number, version->saved_usec) &&
        snapshot_purge_plan(plan, facts->id, version->number - 1, settings))
        changes_status(
            plan->changes, &auto_snapshot_resource, plan->object,
            json_build("{s{sI}}", "snapshot", "purgedUpTo", (json_int_t)(version->number - 1)));
    return true;
}

/* The object returns if it has pods, and then learns from them which numbers are used. Returns true
 * until one of them shows the last one. */
static bool pass_on_last_version(struct plan *plan, const struct auto_status *status,
                                 const struct auto_facts *facts)
{
    const struct auto_pod *heir = NULL;
    CLEANUP(free_ptr) char *mark = NULL;
    json_t *patch = NULL;

    for (size_t i = 0; i < facts->pod_count; i++) {
        const struct auto_pod *pod = facts->pods[i];

        if (auto_pod_lives(pod) && pod->last_version >= status->last_version)
            return false;
        if (auto_pod_lives(pod))
            heir = pod;
    }
    if (!heir || plan->refusal)
        return false;
    mark = text_format("%s/%" PRIu64, heir->uid, status->last_version);
    kube_patch_annotation(&patch, ANNOTATION_AUTO_LAST_VERSION, mark);
    changes_patch(plan->changes, &kube_pods, heir->reference, patch);
    return true;
}

void auto_removal_plan(struct plan *plan, const struct auto_status *status,
                       const struct auto_facts *facts, const struct operator_settings *settings)
{
    if (!finalizer_is_set(plan->object, AUTO_FINALIZER))
        return;
    if (status->saves > 0 && (await_readers(plan, facts, 0, status->removing_usec) ||
                              !snapshot_removal_plan(plan, facts->id, settings->cleanup_namespace,
                                                     true, settings, AUTO_FINALIZER)))
        return;
    if (!pass_on_last_version(plan, status, facts))
        plan_finalizer(plan, &auto_snapshot_resource, AUTO_FINALIZER, false);
}
