/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/operator/checkpoint-removal.h"

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "programs/operator/checkpoint-job.h"
#include "programs/operator/finalizers.h"
#include "programs/operator/snapshot-removal.h"

enum { SOON_USEC = 2 * 1000000 };

bool checkpoint_holds_snapshot(const json_t *object)
{
    return finalizer_is_set(object, CHECKPOINT_FINALIZER);
}

bool checkpoint_lacks_finalizer(const json_t *object, const struct operator_settings *settings)
{
    return operator_deletes_snapshots(settings) &&
           text_equal(kube_annotation(object, ANNOTATION_DELETION), "Delete") &&
           !checkpoint_holds_snapshot(object);
}

json_t *checkpoint_finalizers(const json_t *object, bool with)
{
    return finalizer_list(object, CHECKPOINT_FINALIZER, with);
}

static void remove_finalizer(struct plan *plan)
{
    changes_patch(plan->changes, &dynamo_checkpoints, plan->object,
                  json_build("{s{so}}", "metadata", "finalizers",
                             checkpoint_finalizers(plan->object, false)));
}

/* Deletes a running checkpoint Job first. Otherwise, its snapshot could be completed after the
 * deletion. */
static bool delete_running_job_first(struct plan *plan, bool *ret_known)
{
    const char *name = kube_text(plan->object, "status", "jobName");
    const json_t *job = NULL;

    *ret_known = !name || plan_lookup(plan, &kube_jobs, name, &job);
    if (!job || !checkpoint_owns_job(plan->object, job))
        return false;
    /* Its pod is deleted in the background, and the agent then cancels the checkpoint. */
    if (!kube_get(job, "metadata", "deletionTimestamp"))
        changes_remove(plan->changes, &kube_jobs, kube_namespace(job), name, kube_uid(job));
    return true;
}

void checkpoint_removal_plan(struct plan *plan, const struct checkpoint_facts *facts)
{
    const struct operator_settings *settings = facts->settings;
    CLEANUP(free_ptr) char *id = checkpoint_id(plan->object);
    bool known;

    if (delete_running_job_first(plan, &known)) {
        plan->again_usec = SOON_USEC;
        return;
    }
    if (!known)
        return;
    /* Keep a snapshot that another DynamoCheckpoint uses, or that existed before this one. */
    if (facts->shared || !kube_condition(plan->object, "JobCreated") ||
        snapshot_removal_plan(plan, id, NULL, false, settings, CHECKPOINT_FINALIZER))
        remove_finalizer(plan);
}
