/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/operator/snapshot-removal.h"

#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "programs/operator/checkpoint-job.h"

#define STORE "/checkpoints"

enum { DEADLINE_SEC = 300, SOON_USEC = 2 * 1000000, LATER_USEC = 30 * 1000000 };

/* A shell command. $0: the store; $1: the snapshot. */
static const char delete_snapshot[] =
    "ls -d \"$0/$1\"/versions/[0-9]* >/dev/null 2>&1 || exit 0; "
    "exec snapshotctl --store \"$0\" delete \"$1\" --all-versions";

/* The id is part of a path in the store, and must not lead elsewhere. */
static bool is_directory_name(const char *id)
{
    return *id && *id != '.' && !strchr(id, '/');
}

static json_t *removal_job(const json_t *object, const char *name, const char *id,
                           const struct operator_settings *settings)
{
    json_t *container = json_build(
        "{ss ss s[sssss] s[{ss ss}] s{sb sb s{s[s]}} s[{ss ss}]}", "name", "cleanup", "image",
        settings->cleanup_image, "command", "/bin/sh", "-c", delete_snapshot, STORE, id, "env",
        "name", "NVIDIA_VISIBLE_DEVICES", "value", "void", /* the image requests GPUs */
        "securityContext", "allowPrivilegeEscalation", 0, "readOnlyRootFilesystem", 0,
        "capabilities", "drop", "ALL", "volumeMounts", "name", "store", "mountPath", STORE);
    json_t *pod = json_build("{ss s[o] s[{ss s{ss}}]}", "restartPolicy", "Never", "containers",
                             container, "volumes", "name", "store", "persistentVolumeClaim",
                             "claimName", settings->cleanup_claim);
    json_auto_t *more = settings->cleanup_pod ? json_loads(settings->cleanup_pod, 0, NULL) : NULL;

    (void)json_object_update_missing(pod, more);
    /* The sidecar of a service mesh would run on, and the Job would never be complete. */
    return json_build("{ss ss s{ss ss} s{si si si s{s{s{ss} s{ss ss}} so}}}", "apiVersion",
                      "batch/v1", "kind", "Job", "metadata", "name", name, "namespace",
                      kube_namespace(object), "spec", "backoffLimit", 0, "activeDeadlineSeconds",
                      (int)DEADLINE_SEC, "ttlSecondsAfterFinished", (int)CHECKPOINT_JOB_KEEP_SEC,
                      "template", "metadata", "labels", "sidecar.istio.io/inject", "false",
                      "annotations", "sidecar.istio.io/inject", "false", "linkerd.io/inject",
                      "disabled", "spec", pod);
}

static void report_cleanup_failure(struct plan *plan, const char *finalizer, const char *reason)
{
    CLEANUP(free_ptr)
    char *message =
        text_format("Could not delete the snapshot; %s. To keep the snapshot, remove the "
                    "finalizer %s",
                    reason, finalizer);

    plan->again_usec = LATER_USEC;
    changes_event(plan->changes, plan->object, KUBE_EVENT_WARNING, "CheckpointCleanupFailed",
                  message);
}

/* Returns true when the snapshot is deleted. */
static bool delete_snapshot_with_job(struct plan *plan, const char *id,
                                     const struct operator_settings *settings,
                                     const char *finalizer)
{
    /* The name has the uid instead of the snapshot's id: a later object can have the same id while
     * this Job still exists. */
    CLEANUP(free_ptr) char *name = text_format("checkpoint-cleanup-%s", kube_uid(plan->object));
    const json_t *job;

    if (!plan_lookup(plan, &kube_jobs, name, &job))
        return false;
    plan->again_usec = SOON_USEC;
    if (!job && plan->refusal) {
        report_cleanup_failure(plan, finalizer, plan->refusal->message);
    } else if (!job) {
        changes_create(plan->changes, &kube_jobs, removal_job(plan->object, name, id, settings));
    } else if (kube_condition_is_true(job, "Failed")) {
        /* A new Job starts after this one is deleted. */
        report_cleanup_failure(plan, finalizer, "the log of the Job's pod has the reason");
    }
    return kube_condition_is_true(job, "Complete");
}

bool snapshot_removal_plan(struct plan *plan, const char *id,
                           const struct operator_settings *settings, const char *finalizer)
{
    const json_t *claim;

    if (!settings->cleanup_claim || !settings->cleanup_image || !is_directory_name(id))
        return true;
    if (!plan_lookup(plan, &kube_persistent_volume_claims, settings->cleanup_claim, &claim))
        return false;
    /* Without a usable claim the Job could never run, and the finalizer would block the deletion,
     * for example that of the whole namespace. */
    if (!claim || kube_get(claim, "metadata", "deletionTimestamp"))
        return true;
    return delete_snapshot_with_job(plan, id, settings, finalizer);
}
