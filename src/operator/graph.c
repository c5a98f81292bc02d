/* SPDX-License-Identifier: Apache-2.0 */
#include "operator/graph.h"

#include <stdlib.h>
#include <string.h>

#include "basic/cleanup.h"
#include "basic/json-build.h"
#include "basic/text.h"
#include "operator/component.h"
#include "operator/graph-checkpoint.h"
#include "pods/shape.h"
#include "protocol/vocabulary.h"

/* Annotation of a ReplicaSet: the snapshot that its pods restore; "": none. */
#define ANNOTATION_RESTORES "nvidia.com/dynamo-checkpoint-id"

enum { LOOK_AGAIN_USEC = 5 * 1000000, REJECTED_USEC = 15 * 1000000 };

const struct kube_resource dynamo_graphs = {"nvidia.com/v1alpha1", "dynamographdeployments"},
                           kube_replica_sets = {"apps/v1", "replicasets"},
                           kube_services = {"v1", "services"};

struct graph_set *graph_set_read(const json_t *object)
{
    const char *component = kube_label(object, LABEL_COMPONENT);
    const char *hash = kube_label(object, LABEL_WORKER_HASH);
    struct graph_set *set;

    if (!component || !hash)
        return NULL;
    set = allocate(sizeof *set);
    *set = (struct graph_set){.name = text_copy(kube_name(object)),
                              .uid = text_copy(kube_uid(object)),
                              .component = text_copy(component),
                              .hash = text_copy(hash),
                              .wanted = (int)kube_number(object, "spec", "replicas"),
                              .there = (int)kube_number(object, "status", "replicas"),
                              .ready = (int)kube_number(object, "status", "readyReplicas")};
    return set;
}

void graph_set_free(struct graph_set *set)
{
    if (!set)
        return;
    free(set->name);
    free(set->uid);
    free(set->component);
    free(set->hash);
    free(set);
}

static const struct graph_set *find_set(const struct graph_facts *facts, const char *name)
{
    for (size_t i = 0; i < facts->set_count; i++) {
        if (text_equal(facts->sets[i]->name, name))
            return facts->sets[i];
    }
    return NULL;
}

/* Returns the template for new pods, which restores the checkpoint. If that is impossible, they
 * start normally, and the status shows the reason. */
static json_t *template_with_restore(const struct component *component, const json_t *template,
                                     const char *hash, const struct operator_settings *settings,
                                     struct component_checkpoint *checkpoint)
{
    const char *const containers[] = {component->container, NULL};
    const struct pod_shape shape = {.id = checkpoint->id,
                                    .version = checkpoint->version,
                                    .containers = containers,
                                    .seccomp_profile = settings->seccomp_profile,
                                    .claim = settings->claim,
                                    .base_path = settings->base_path};
    CLEANUP(error_done) struct error error = ERROR_INIT;
    json_t *later = json_deep_copy(template);

    /* The selector of a ReplicaSet contains this label, so that it selects only the pods of its
     * own generation. */
    (void)json_object_set_new(kube_get(later, "metadata", "labels"), LABEL_WORKER_HASH,
                              json_string(hash));
    if (checkpoint->ready && pod_shape_target(later, &shape, POD_START_ENTRYPOINT, &error) < 0) {
        checkpoint->ready = false;
        checkpoint->hopeless = true;
        checkpoint->reason = text_copy(error.message);
    }
    /* The checkpoint is of this very template, so a difference is a changed ConfigMap or Secret.
     * One that is shared by its identity has its id as name. */
    if (checkpoint->ready && !component->reference &&
        !text_equal(checkpoint->name, checkpoint->id) &&
        !kube_annotation(later, ANNOTATION_TEMPLATE_CHECK))
        (void)json_object_set_new(kube_get(later, "metadata", "annotations"),
                                  ANNOTATION_TEMPLATE_CHECK, json_string("refuse"));
    return later;
}

static json_t *new_set(const json_t *graph, const struct component *component, const char *name,
                       const char *hash, const char *restores, int replicas, json_t *template)
{
    return json_build("{ss ss s{ss ss so s{ss} s[{ss ss ss ss sb}]} s{si s{s{ss ss ss}} so}}",
                      "apiVersion", kube_replica_sets.api, "kind", "ReplicaSet", "metadata", "name",
                      name, "namespace", kube_namespace(graph), "labels",
                      component_labels(graph, component, hash), "annotations", ANNOTATION_RESTORES,
                      restores, "ownerReferences", "apiVersion", kube_text(graph, "apiVersion"),
                      "kind", "DynamoGraphDeployment", "name", kube_name(graph), "uid",
                      kube_uid(graph), "controller", 1, "spec", "replicas", replicas, "selector",
                      "matchLabels", LABEL_GRAPH, kube_name(graph), LABEL_COMPONENT,
                      component->name, LABEL_WORKER_HASH, hash, "template", template);
}

/* A merge patch keeps members that it does not contain. So removed ones must be set to null, at all
 * levels. */
static void null_removed_members(json_t *patch, json_t *old)
{
    const char *key;
    json_t *value;

    json_object_foreach(old, key, value)
    {
        json_t *now = json_object_get(patch, key);

        if (now)
            null_removed_members(now, value);
        else if (patch)
            (void)json_object_set_new(patch, key, json_null());
    }
}

static json_t *patch_template(const json_t *old, const json_t *wanted)
{
    static const char *const maps[] = {"labels", "annotations"};
    json_t *patch = json_deep_copy(wanted);

    for (size_t i = 0; i < 2; i++)
        null_removed_members(kube_get(patch, "metadata", maps[i]),
                             kube_get(old, "metadata", maps[i]));
    return patch;
}

/* Another object already has this name. */
static void report_name_conflict(char **taken, const char *kind, const char *name)
{
    free(*taken);
    *taken = text_format("The %s '%s' does not belong to this object: give the component or the "
                         "DynamoGraphDeployment another name",
                         kind, name);
}

/* Creates or updates the ReplicaSet of the current generation. Does not affect running pods. */
static bool plan_set(struct plan *plan, const struct component *component, const char *name,
                     const char *hash, const struct component_checkpoint *checkpoint, int replicas,
                     const json_t *template, char **taken)
{
    CLEANUP(free_ptr)
    char *restores = checkpoint->ready ? text_format("%s/%s", checkpoint->id, checkpoint->version)
                                       : text_copy("");
    const json_t *there;
    json_t *patch;

    if (!plan_lookup(plan, &kube_replica_sets, name, &there))
        return false;
    if (!there) {
        changes_create(plan->changes, &kube_replica_sets,
                       new_set(plan->object, component, name, hash, restores, replicas,
                               json_deep_copy(template)));
        return true;
    }
    if (!plan_owns(plan, there)) {
        report_name_conflict(taken, "ReplicaSet", name);
        return true;
    }
    patch = json_object();
    if (kube_number(there, "spec", "replicas") != replicas)
        (void)json_object_set_new(patch, "spec", json_build("{si}", "replicas", replicas));
    /* The annotation shows whether the template must change. The templates can't be compared,
     * because the API server adds default values to them. */
    if (!text_equal(kube_annotation(there, ANNOTATION_RESTORES), restores)) {
        json_auto_t *more = json_build(
            "{s{s{ss}} s{so}}", "metadata", "annotations", ANNOTATION_RESTORES, restores, "spec",
            "template", patch_template(kube_get(there, "spec", "template"), template));

        (void)json_object_update_recursive(patch, more);
    }
    if (json_object_size(patch) > 0)
        changes_patch(plan->changes, &kube_replica_sets, there, patch);
    else
        json_decref(patch);
    return true;
}

/* Whether a Service has this selector and these ports. The API server adds members to ports. */
static bool is_service_current(const json_t *there, const json_t *wanted)
{
    const json_t *had = kube_get(there, "spec", "ports");
    const json_t *ports = kube_get(wanted, "spec", "ports");
    json_t *port;
    size_t i;

    json_array_foreach(ports, i, port)
    {
        json_auto_t *merged = json_deep_copy(json_array_get(had, i));

        (void)json_object_update(merged, port);
        if (!json_equal(merged, json_array_get(had, i)))
            return false;
    }
    return json_array_size(had) == json_array_size(ports) &&
           json_equal(kube_get(there, "spec", "selector"), kube_get(wanted, "spec", "selector"));
}

/* `complete`: all pods of the current generation are ready. Until then, an existing Service does
 * not change, because the pods of the previous generation serve its ports. */
static bool plan_service(struct plan *plan, const struct component *component,
                         const json_t *template, bool complete, char **taken)
{
    CLEANUP(free_ptr) char *name = component_object_name(plan->object, component, NULL);
    json_auto_t *service = component_service(plan->object, component, template);
    const json_t *there;

    if (!service)
        return true;
    if (!plan_lookup(plan, &kube_services, name, &there))
        return false;
    if (!there) {
        (void)json_object_set_new(
            json_object_get(service, "metadata"), "ownerReferences",
            json_build("[{ss ss ss ss sb}]", "apiVersion", kube_text(plan->object, "apiVersion"),
                       "kind", "DynamoGraphDeployment", "name", kube_name(plan->object), "uid",
                       kube_uid(plan->object), "controller", 1));
        changes_create(plan->changes, &kube_services, json_incref(service));
    } else if (!plan_owns(plan, there)) {
        report_name_conflict(taken, "Service", name);
    } else if (complete && !is_service_current(there, service)) {
        null_removed_members(kube_get(service, "spec", "selector"),
                             kube_get(there, "spec", "selector"));
        changes_patch(plan->changes, &kube_services, there,
                      json_build("{sO}", "spec", json_object_get(service, "spec")));
    }
    return true;
}

/* Deletes a ReplicaSet and its checkpoint. The ReplicaSet goes last: if the operator is killed in
 * between, the next plan needs its labels to find the checkpoint. */
static void plan_set_removal(struct plan *plan, const struct graph_set *set)
{
    component_checkpoint_remove(plan, set->component, set->hash);
    changes_remove(plan->changes, &kube_replica_sets, kube_namespace(plan->object), set->name,
                   set->uid);
}

static void plan_earlier_sets(struct plan *plan, const struct component *component,
                              const char *name, const struct graph_facts *facts)
{
    for (size_t i = 0; i < facts->set_count; i++) {
        const struct graph_set *set = facts->sets[i];

        if (text_equal(set->component, component->name) && !text_equal(set->name, name))
            plan_set_removal(plan, set);
    }
}

/* Adds a component to the status. */
static void add_status(json_t *status, const struct component *component, const char *name,
                       const struct component_checkpoint *checkpoint,
                       const struct graph_facts *facts, const char *taken)
{
    const struct graph_set *now = find_set(facts, name);

    (void)json_object_set_new(json_object_get(status, "services"), component->name,
                              json_build("{ss ss si si ss*}", "componentKind", "ReplicaSet",
                                         "componentName", name, "replicas", now ? now->there : 0,
                                         "readyReplicas", now ? now->ready : 0, "message", taken));
    if (component->checkpoints)
        (void)json_object_set_new(
            json_object_get(status, "checkpoints"), component->name,
            json_build("{ss* ss* ss* sb ss}", "checkpointName", checkpoint->name, "checkpointID",
                       checkpoint->id, "identityHash", checkpoint->id, "ready", checkpoint->ready,
                       "message", checkpoint->reason ? checkpoint->reason : ""));
}

static bool plan_component(struct plan *plan, const struct component *component,
                           const struct graph_facts *facts, json_t *status, bool *ret_ready)
{
    json_auto_t *template = component_template(plan->object, component), *later = NULL;
    CLEANUP(free_ptr) char *hash = component_hash(template);
    CLEANUP(free_ptr) char *name = component_object_name(plan->object, component, hash);
    CLEANUP(free_ptr) char *taken = NULL;
    CLEANUP(component_checkpoint_done)
    struct component_checkpoint checkpoint = COMPONENT_CHECKPOINT_INIT;
    const struct graph_set *now = find_set(facts, name);
    bool complete = now && now->ready >= component->replicas;
    int replicas = component->replicas;

    if (component->checkpoints &&
        !component_checkpoint_find(plan, component, template, hash, facts->settings, &checkpoint))
        return false;
    later = template_with_restore(component, template, hash, facts->settings, &checkpoint);
    /* Do not remove pods that are already running, for example if the policy was changed later. */
    if (component->startup == STARTUP_WAIT_FOR_CHECKPOINT && component->checkpoints &&
        !checkpoint.ready && !checkpoint.hopeless && (!now || now->wanted == 0))
        replicas = 0;
    if (!plan_set(plan, component, name, hash, &checkpoint, replicas, later, &taken) ||
        !plan_service(plan, component, template, complete, &taken))
        return false;
    /* The old pods serve requests until all new ones are ready. */
    if (complete)
        plan_earlier_sets(plan, component, name, facts);
    add_status(status, component, name, &checkpoint, facts, taken);
    *ret_ready &= !taken && complete;
    /* The controller for this type does not follow DynamoCheckpoints, so look again after a
     * while. */
    if (component->checkpoints && !checkpoint.ready)
        plan->again_usec = LOOK_AGAIN_USEC;
    return true;
}

static bool is_component(const json_t *graph, const char *name)
{
    struct component component;

    for (size_t i = 0; component_at(graph, i, &component); i++) {
        if (text_equal(component.name, name))
            return true;
    }
    return false;
}

static void plan_removed_components(struct plan *plan, const struct graph_facts *facts)
{
    for (size_t i = 0; i < facts->set_count; i++) {
        if (!is_component(plan->object, facts->sets[i]->component))
            plan_set_removal(plan, facts->sets[i]);
    }
}

/* lastTransitionTime changes only together with the status of the condition. */
static json_t *ready_condition(const struct plan *plan, bool ready, const char *reason,
                               const char *message)
{
    const json_t *was = kube_condition(plan->object, "Ready");
    const char *value = ready ? "True" : "False", *since = kube_text(was, "lastTransitionTime");
    CLEANUP(free_ptr)
    char *now = since && text_equal(kube_text(was, "status"), value) ? text_copy(since)
                                                                     : kube_time(plan->now_usec);

    return json_build("[{ss ss ss ss ss}]", "type", "Ready", "status", value, "reason", reason,
                      "message", message, "lastTransitionTime", now);
}

static void finish_status(struct plan *plan, json_t *status, bool ready)
{
    json_t *was = json_object_get(plan->object, "status");

    (void)json_object_set_new(status, "state", json_string(ready ? "successful" : "pending"));
    (void)json_object_set_new(
        status, "conditions",
        ready_condition(plan, ready, ready ? "AllPodsReady" : "PodsNotReady", ""));
    /* Without this check, each update of the status would cause another reconciliation. */
    if (json_equal(status, was))
        return;
    null_removed_members(status, was);
    changes_status(plan->changes, &dynamo_graphs, plan->object, json_incref(status));
}

/* Reports that Kubernetes has rejected a change of the last plan. Later changes were not tried. */
static void report_refusal(struct plan *plan)
{
    CLEANUP(free_ptr)
    char *message = text_format("Kubernetes rejected a change: %s", plan->refusal->message);

    plan->again_usec = REJECTED_USEC;
    if (text_equal(kube_text(kube_condition(plan->object, "Ready"), "message"), message))
        return;
    changes_status(plan->changes, &dynamo_graphs, plan->object,
                   json_build("{ss so}", "state", "pending", "conditions",
                              ready_condition(plan, false, "Rejected", message)));
    changes_event(plan->changes, plan->object, KUBE_EVENT_WARNING, "Rejected", message);
}

void graph_plan(struct plan *plan, const struct graph_facts *facts)
{
    json_auto_t *status = json_build("{s{} s{}}", "services", "checkpoints");
    struct component component;
    bool ready = true;

    /* Nothing to clean up: Kubernetes deletes the objects that the graph owns. */
    if (kube_get(plan->object, "metadata", "deletionTimestamp"))
        return;
    if (plan->refusal) {
        report_refusal(plan);
        return;
    }
    for (size_t i = 0; component_at(plan->object, i, &component); i++) {
        if (!plan_component(plan, &component, facts, status, &ready))
            return;
    }
    plan_removed_components(plan, facts);
    finish_status(plan, status, ready);
}
