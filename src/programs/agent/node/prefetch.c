/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads snapshots into memory for pods that need them later. Captures and restores come first: a
 * prefetch takes bandwidth of the disk from them, so it begins when none of them runs, and is
 * cancelled when one begins. What it has read stays in memory, so the next attempt is short. There
 * is one prefetch at a time, because a second one would only share the disk with it.
 *
 * From an object store, a prefetch continues beside restores of its snapshot. They share its
 * downloads, whereas they would have to repeat those that are under way if it were cancelled.
 */
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "programs/agent/node/parts.h"
#include "programs/agent/requests/prefetch.h"

enum { PAUSE_LEAST_USEC = 60000000, PAUSE_OUTAGE_USEC = 2000000, DOUBLINGS_MAXIMUM = 4 };

static bool shares_downloads(const struct node *node, const struct task *task,
                             const struct pod *pod, const struct prefetch_request *request)
{
    return request && node->settings->storage_type != STORAGE_PVC && task->wanted &&
           task->kind == REQUEST_RESTORE &&
           text_equal(task->owner->pod->namespace, pod->namespace) &&
           text_equal(task->request.id, request->id) &&
           text_equal(task->request.version, request->version);
}

/* `reading`, `request`: the pod and the snapshot of the prefetch that runs, or NULL. */
static bool is_node_busy(const struct node *node, const struct pod *reading,
                         const struct prefetch_request *request)
{
    for (const struct node_pod *pod = node->pods; pod; pod = pod->next) {
        for (const struct task *task = pod->tasks; task; task = task->next) {
            /* Reading in advance uses the time in which a restore waits for its container, or a
             * capture for its source. */
            if (task->state == TASK_RUNNING && !task->restored && !task_waits_for_container(task) &&
                !task_waits_for_source(task) && !shares_downloads(node, task, reading, request))
                return true;
        }
    }
    return false;
}

/* Whether a restore of the pod has ended, so that the snapshot is not needed any more. */
static bool was_restored(const struct node_pod *pod, const struct protocol_rules *rules)
{
    const struct auto_report *report = pod->question ? &pod->question->report : NULL;

    /* An answer of the operator stays in the annotations when it does not apply any more. */
    if (report &&
        (report->state >= AUTO_RESTORED || report->serial != pod->pod->automatic->answer.serial) &&
        protocol_find_waiting(pod->pod, rules, &(struct pod_request){0}))
        return true;
    for (const struct task *task = pod->tasks; task; task = task->next) {
        if (task->kind == REQUEST_RESTORE && task->wanted &&
            (task->restored || task->state >= TASK_SETTLED))
            return true;
    }
    return false;
}

/* Reports an invalid annotation once, and ignores the pod until that changes. */
static void refuse_prefetch(struct step *step, struct node_pod *pod, struct error *error)
{
    struct effect *effect;

    if (text_equal(pod->prefetched, error->message))
        return;
    free(pod->prefetched);
    pod->prefetched = text_copy(error->message);
    effect = effect_add(step, EFFECT_RECORD_INVALID, pod->uid);
    effect->pod = pod_ref(pod->pod);
    error_move(&effect->error, error);
}

/* Finds out which snapshot the pod still needs in memory. `ret->id` is NULL if it needs no
 * snapshot. */
static void find_needed(struct step *step, struct node_pod *pod, struct prefetch_request *ret)
{
    struct error error = ERROR_INIT;
    CLEANUP(free_ptr) char *reference = NULL;

    *ret = (struct prefetch_request){0};
    if (!pod->pod || pod->pod->deleted || pod->pod->phase == POD_ENDED ||
        was_restored(pod, &step->node->rules))
        return;
    if (prefetch_read(pod->pod, &step->node->rules, ret, &error) < 0)
        refuse_prefetch(step, pod, &error);
    error_done(&error);
    reference = ret->id ? order_reference(ret->id, ret->version) : NULL;
    if (text_equal(reference, pod->prefetched))
        ret->id = NULL;
}

/* Whether the next attempt has to wait. Another snapshot than the failed one does not. */
static bool is_paused(const struct step *step, const struct node_pod *pod,
                      const struct prefetch_request *request)
{
    CLEANUP(free_ptr) char *reference = order_reference(request->id, request->version);

    return pod->prefetch_not_before_usec > step->now_usec &&
           text_equal(pod->prefetch_failed, reference);
}

static void begin_prefetch(struct step *step, const struct node_pod *pod,
                           const struct prefetch_request *request)
{
    struct node *node = step->node;

    node->prefetch = text_format("%s.prefetch", pod->uid);
    node->prefetch_cancelled = false;
    effect_add(step, EFFECT_BEGIN_OPERATION, node->prefetch)->order =
        (struct order){.kind = ORDER_PREFETCH,
                       .key = text_copy(node->prefetch),
                       .namespace = text_copy(pod->pod->namespace),
                       .pod = text_copy(pod->pod->name),
                       .uid = text_copy(pod->uid),
                       .id = text_copy(request->id),
                       .version = text_copy_or_null(request->version)};
}

/* Whether the pod of the running prefetch still needs it, and nothing else has priority. */
static bool may_prefetch_continue(struct step *step)
{
    const char *key = step->node->prefetch;
    CLEANUP(free_ptr) char *uid = text_format("%.*s", (int)(strrchr(key, '.') - key), key);
    struct node_pod *pod = node_find(step->node, uid);
    struct prefetch_request request = {0};

    if (pod)
        find_needed(step, pod, &request);
    return request.id && !is_node_busy(step->node, pod->pod, &request);
}

void prefetch_update(struct step *step)
{
    struct node *node = step->node;

    if (node->prefetch) {
        if (!node->prefetch_cancelled && !may_prefetch_continue(step)) {
            node->prefetch_cancelled = true;
            (void)effect_add(step, EFFECT_CANCEL_OPERATION, node->prefetch);
        }
        return;
    }
    if (is_node_busy(node, NULL, NULL) || !node->journal_read || !node->settings->prefetch_percent)
        return;
    for (struct node_pod *pod = node->pods; pod; pod = pod->next) {
        struct prefetch_request request;

        find_needed(step, pod, &request);
        if (request.id && !is_paused(step, pod, &request)) {
            begin_prefetch(step, pod, &request);
            return;
        }
    }
}

void prefetch_running(struct step *step, const char *key)
{
    if (step->node->prefetch)
        return;
    step->node->prefetch = text_copy(key); /* of an earlier agent */
    step->node->prefetch_cancelled = false;
}

static void take_prefetch_result(struct step *step, struct node_pod *pod, const struct order *order,
                                 const json_t *result)
{
    CLEANUP(free_ptr) char *reference = order_reference(order->id, order->version);
    bool outage = is_store_outage(json_string_value(json_object_get(result, "code")));
    uint64_t pause = outage ? PAUSE_OUTAGE_USEC : PAUSE_LEAST_USEC;
    unsigned doublings;

    if (json_is_true(json_object_get(result, "ok"))) {
        free(pod->prefetched);
        pod->prefetched = STEAL_PTR(reference);
        return;
    }
    if (!text_equal(pod->prefetch_failed, reference)) {
        free(pod->prefetch_failed);
        pod->prefetch_failed = STEAL_PTR(reference);
        pod->prefetch_failures = 0;
    }
    doublings =
        pod->prefetch_failures < DOUBLINGS_MAXIMUM ? pod->prefetch_failures : DOUBLINGS_MAXIMUM;
    pod->prefetch_failures++;
    /* The prefetch is tried again as long as the pod exists: the snapshot may be created later, or
     * memory may become free. */
    pod->prefetch_not_before_usec = step->now_usec + (pause << doublings);
    pod_check_at(step, pod, pod->prefetch_not_before_usec);
}

void prefetch_ended(struct step *step, const struct order *order, const json_t *result)
{
    struct node_pod *pod = node_find(step->node, order->uid);
    bool cancelled = text_equal(json_string_value(json_object_get(result, "code")), "interrupted");

    if (text_equal(step->node->prefetch, order->key))
        free(STEAL_PTR(step->node->prefetch));
    (void)effect_add(step, EFFECT_FORGET_OPERATION, order->key);
    if (!pod || !pod->pod || cancelled)
        return;
    if (step->node->journal_read) {
        struct effect *effect = effect_add(step, EFFECT_COUNT_PREFETCH, order->key);

        effect->pod = pod_ref(pod->pod);
        effect->result = json_incref((json_t *)(uintptr_t)result);
    }
    take_prefetch_result(step, pod, order, result);
}
