/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/pods/shape.h"

#include <errno.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"
#include "kube/pods/container-choice.h"
#include "kube/pods/edit.h"
#include "kube/pods/engine.h"
#include "kube/pods/start.h"
#include "kube/pods/waiting.h"

#define CLAIM_VOLUME "checkpoint-storage"
#define MEMORY_VOLUME "shared-memory"
#define MEMORY_DIRECTORY "/dev/shm"

/* A readiness gate that nobody fulfils, so that a pod to be saved never becomes ready. Otherwise,
 * Services would send requests to it just before it is frozen. Agents check the container
 * instead. */
#define GATE_NEVER_READY "nvidia.com/snapshot-source-serves"

/* Succeeds when the workload has created one of the files that mean that it is worth saving. */
#define WORTH_SAVING                                                                 \
    "test -e " CONTROL_DIRECTORY "/" SENTINEL_READY " || test -e " CONTROL_DIRECTORY \
    "/" SENTINEL_READY_OLD

enum { JOB_DEADLINE_SEC = 3600, JOB_KEEP_SEC = 300 };

static void set_string_member(json_t *object, const char *key, const char *value)
{
    (void)json_object_set_new(object, key, json_string(value));
}

static json_t *control_mount(const json_t *container)
{
    return json_build("{ss ss ss}", "name", CONTROL_VOLUME, "mountPath", CONTROL_DIRECTORY,
                      "subPath", json_member_text(container, "name"));
}

static int add_control(json_t *spec, json_t *container, struct error *error)
{
    int r = container_mount_volume(spec, container,
                                   json_build("{ss s{}}", "name", CONTROL_VOLUME, "emptyDir"),
                                   control_mount(container), error);

    if (r == 0)
        r = container_set_variable(container, VARIABLE_CONTROL, CONTROL_DIRECTORY, error);
    return r < 0
               ? r
               : container_set_variable(container, VARIABLE_CONTROL_OLD, CONTROL_DIRECTORY, error);
}

static int add_claim(json_t *spec, json_t *container, const struct pod_shape *shape,
                     struct error *error)
{
    const char *path = shape->base_path ? shape->base_path : STORAGE_DIRECTORY;

    if (!shape->claim)
        return 0;
    return container_mount_volume(spec, container,
                                  json_build("{ss s{ss}}", "name", CLAIM_VOLUME,
                                             "persistentVolumeClaim", "claimName", shape->claim),
                                  json_build("{ss ss}", "name", CLAIM_VOLUME, "mountPath", path),
                                  error);
}

/* Keeps the pod's own profile, which may allow less. */
static void set_seccomp(json_t *spec, const char *profile)
{
    if (profile && !kube_get(spec, "securityContext", "seccompProfile"))
        (void)json_object_set_new(
            kube_member(spec, "securityContext", json_object), "seccompProfile",
            json_build("{ss ss}", "type", "Localhost", "localhostProfile", profile));
}

/* Splits an annotation such as "a, b" into a new list of names. */
static json_t *split_names(const char *text)
{
    json_t *names = json_array();

    while (*text) {
        size_t length;

        text += strspn(text, ", ");
        length = strcspn(text, ", ");
        if (length > 0)
            (void)json_array_append_new(names, json_stringn(text, length));
        text += length;
    }
    return names;
}

/* Returns the names of the selected containers as a new list, or NULL with an error. */
static json_t *choose_containers(const json_t *metadata, const json_t *spec,
                                 const struct pod_shape *shape, struct error *error)
{
    const json_t *containers = json_object_get(spec, "containers");
    const char *reported = kube_text(metadata, "annotations", ANNOTATION_TARGETS);
    json_t *names;

    if (!shape->containers && reported && *reported)
        return split_names(reported);
    names = json_array();
    if (shape->containers) {
        for (size_t i = 0; shape->containers[i]; i++)
            (void)json_array_append_new(names, json_string(shape->containers[i]));
    } else if (kube_find(containers, "name", "main")) {
        (void)json_array_append_new(names, json_string("main"));
    } else if (json_array_size(containers) == 1) {
        (void)json_array_append(names, json_object_get(json_array_get(containers, 0), "name"));
    }
    if (json_array_size(names) > 0)
        return names;
    json_decref(names);
    (void)error_set(error, "pod-shape", 0,
                    "The pod has %zu containers, and none is called 'main': select one",
                    json_array_size(containers));
    return NULL;
}

static char *join_names(const json_t *names)
{
    char *joined = text_copy("");
    size_t i;
    json_t *name;

    json_array_foreach(names, i, name)
    {
        char *longer = text_format("%s%s%s", joined, i ? "," : "", json_string_value(name));

        free(joined);
        joined = longer;
    }
    return joined;
}

/* The caller and the manifest have to select the same containers. */
static int set_targets(json_t *annotations, const json_t *containers, struct error *error)
{
    const char *there = json_string_value(json_object_get(annotations, ANNOTATION_TARGETS));
    json_auto_t *selected = there ? split_names(there) : NULL;
    CLEANUP(free_ptr) char *joined = join_names(containers);

    if (json_equal(selected, containers)) /* the annotation may have other blanks */
        return 0;
    if (there) {
        (void)error_set(error, "pod-shape", 0,
                        "The annotation " ANNOTATION_TARGETS " is '%s', not '%s'", there, joined);
        return -EEXIST;
    }
    set_string_member(annotations, ANNOTATION_TARGETS, joined);
    return 0;
}

/* Sets the metadata that both a checkpoint and a restore need. `role` is the label of one of them.
 * The manifest may be that of a pod that was saved or restored before: its snapshot is replaced. */
static int name_snapshot(json_t *metadata, const char *role, const struct pod_shape *shape,
                         const json_t *containers, struct error *error)
{
    json_t *labels = kube_member(metadata, "labels", json_object);
    json_t *annotations = kube_member(metadata, "annotations", json_object);
    const char *before = json_string_value(json_object_get(labels, LABEL_ID_SNAPSHOT));

    /* A version in the manifest belongs to the snapshot that the manifest selects. */
    if (before && !text_equal(before, shape->id))
        (void)json_object_del(annotations, ANNOTATION_VERSION);
    if (shape->version)
        set_string_member(annotations, ANNOTATION_VERSION, shape->version);
    set_string_member(labels, LABEL_ID_SNAPSHOT, shape->id);
    (void)json_object_del(labels, LABEL_SOURCE_SNAPSHOT);
    (void)json_object_del(labels, LABEL_TARGET_SNAPSHOT);
    (void)json_object_del(labels, LABEL_ELIGIBLE);
    (void)json_object_del(annotations, ANNOTATION_SOURCE_UID);
    set_string_member(labels, role, "true");
    return set_targets(annotations, containers, error);
}

/* The pod's own values have priority. */
static void add_profile_variables(const json_t *profile, json_t *container)
{
    const char *name;
    json_t *value;

    json_object_foreach((json_t *)profile_variables(profile), name, value)
    {
        if (!kube_find(json_object_get(container, "env"), "name", name))
            (void)container_set_variable(container, name, json_string_value(value), NULL);
    }
}

/* Prepares one container of a pod. */
typedef int shape_function(json_t *pod, json_t *container, const struct pod_shape *shape,
                           int choice, struct error *error);

static int shape_containers(json_t *pod, const json_t *names, const struct pod_shape *shape,
                            shape_function *function, int choice, struct error *error)
{
    json_t *spec = json_object_get(pod, "spec"), *name;
    size_t i;

    json_array_foreach(names, i, name)
    {
        json_t *container =
            kube_find(json_object_get(spec, "containers"), "name", json_string_value(name));
        int r;

        if (!container) {
            (void)error_set(error, "pod-shape", 0, "The pod has no container '%s'",
                            json_string_value(name));
            return -ENOENT;
        }
        r = add_control(spec, container, error);
        if (r == 0)
            r = add_claim(spec, container, shape, error);
        if (r == 0)
            r = function(pod, container, shape, choice, error);
        if (r < 0)
            return error_wrap(error, r, "Container '%s'", json_string_value(name));
    }
    return 0;
}

static bool needs_gpu_library(const json_t *container)
{
    const json_t *choice =
        kube_find(json_object_get(container, "env"), "name", VARIABLE_GPU_MEMORY);

    return container_asks_for_gpus(container) && !text_equal(kube_text(choice, "value"), "driver");
}

static int shape_source_container(json_t *pod, json_t *container, const struct pod_shape *shape,
                                  int readiness, struct error *error)
{
    json_auto_t *profile = NULL;
    int r = pod_engine_profile(pod, container, &profile, error);

    if (r == 0)
        r = pod_engine_check_worker(pod, container, profile, error);
    if (r < 0)
        return r;
    add_profile_variables(profile, container);
    /* Nothing but its sentinel shows when such a worker is ready. */
    if (readiness == POD_READY_BY_HOOKS && profile_needs_job(profile) &&
        !json_object_get(profile, "ready"))
        readiness = POD_READY_BY_FILE;
    if (readiness == POD_READY_BY_HOOKS)
        set_string_member(kube_get(pod, "metadata", "annotations"), ANNOTATION_READY_BY, "hooks");
    /* The kubelet must not restart the container because it does not answer while it is frozen. */
    (void)json_object_del(container, "livenessProbe");
    (void)json_object_del(container, "startupProbe");
    /* Agents save a container when it is ready. */
    if (readiness == POD_READY_BY_FILE)
        (void)json_object_set_new(container, "readinessProbe",
                                  json_build("{s{s[sss]} si}", "exec", "command", "sh", "-c",
                                             WORTH_SAVING, "periodSeconds", 1));
    else if (readiness == POD_READY_BY_HOOKS) /* it would connect during the checkpoint */
        (void)json_object_del(container, "readinessProbe");
    /* With NVSwitch, NCCL would create multicast objects, which can't be saved. */
    if (container_asks_for_gpus(container) &&
        !kube_find(kube_get(container, "env"), "name", VARIABLE_NVLS))
        (void)container_set_variable(container, VARIABLE_NVLS, "0", NULL);
    if (!shape->gpu_library_image || !needs_gpu_library(container))
        return 0;
    return start_with_gpu_library(json_object_get(pod, "spec"), container, shape, error);
}

void pod_add_shared_memory(json_t *spec, json_t *container, const char *size)
{
    if (kube_find(json_object_get(container, "volumeMounts"), "mountPath", MEMORY_DIRECTORY))
        return;
    (void)container_mount_volume(
        spec, container,
        json_build("{ss s{ss ss}}", "name", MEMORY_VOLUME, "emptyDir", "medium", "Memory",
                   "sizeLimit", size),
        json_build("{ss ss}", "name", MEMORY_VOLUME, "mountPath", MEMORY_DIRECTORY), NULL);
}

/* If the manifest was copied from a running pod, it contains results of the agent for that pod. */
static void remove_agent_annotations(json_t *metadata)
{
    json_t *annotations = kube_member(metadata, "annotations", json_object);
    const char *key;
    json_t *value;
    void *next;

    json_object_foreach_safe(annotations, next, key, value)
    {
        if (text_starts_with(key, LABEL_AUTO "-") ||
            text_starts_with(key, ANNOTATION_RESTORE_STATUS) ||
            text_starts_with(key, ANNOTATION_RESTORE_CONTAINER))
            (void)json_object_del(annotations, key);
    }
}

/* Turns off the injection of service mesh sidecars. They would keep the pod running after the
 * checkpoint, and keep connections open. Istio prefers the label to the annotation. */
static void refuse_side_cars(json_t *metadata)
{
    json_t *annotations = kube_member(metadata, "annotations", json_object);

    set_string_member(annotations, "linkerd.io/inject", "disabled");
    set_string_member(annotations, "sidecar.istio.io/inject", "false");
    set_string_member(kube_member(metadata, "labels", json_object), "sidecar.istio.io/inject",
                      "false");
}

int pod_shape_source(json_t *pod, const struct pod_shape *shape, enum pod_readiness readiness,
                     const char *shared_memory, struct error *error)
{
    json_auto_t *shaped = json_deep_copy(pod);
    json_t *metadata = kube_member(shaped, "metadata", json_object);
    json_t *spec = kube_member(shaped, "spec", json_object);
    json_auto_t *names = choose_containers(metadata, spec, shape, error);
    int r = names ? pod_check_members(pod, error) : -EINVAL;

    if (r == 0 && json_array_size(names) != 1) {
        (void)error_set(error, "pod-shape", 0, "Only one container of a pod can be saved, not %zu",
                        json_array_size(names));
        r = -EINVAL;
    }
    if (r == 0)
        r = name_snapshot(metadata, LABEL_SOURCE_SNAPSHOT, shape, names, error);
    start_undo(spec);
    if (r == 0)
        r = shape_containers(shaped, names, shape, shape_source_container, (int)readiness, error);
    if (r < 0)
        return r;
    /* From here on, nothing can fail. */
    remove_agent_annotations(metadata);
    refuse_side_cars(metadata);
    set_seccomp(spec, shape->seccomp_profile);
    (void)pod_add_entry(kube_member(spec, "readinessGates", json_array), "conditionType",
                        json_build("{ss}", "conditionType", GATE_NEVER_READY), "The gate", NULL);
    /* The workload ends after its checkpoint, and must not start again. */
    set_string_member(spec, "restartPolicy", "Never");
    if (shared_memory)
        pod_add_shared_memory(spec,
                              kube_find(json_object_get(spec, "containers"), "name",
                                        json_string_value(json_array_get(names, 0))),
                              shared_memory);
    (void)json_object_update(pod, shaped);
    return 0;
}

/* The manifest may be that of a pod that was saved. A restored pod has to become ready. */
static void remove_source_readiness(json_t *spec)
{
    json_t *gates = json_object_get(spec, "readinessGates"), *container;
    size_t i;

    for (i = json_array_size(gates); i-- > 0;) {
        if (text_equal(json_member_text(json_array_get(gates, i), "conditionType"),
                       GATE_NEVER_READY))
            (void)json_array_remove(gates, i);
    }
    json_array_foreach(json_object_get(spec, "containers"), i, container)
    {
        const json_t *command = kube_get(container, "readinessProbe", "exec", "command");

        if (text_equal(json_string_value(json_array_get(command, 2)), WORTH_SAVING))
            (void)json_object_del(container, "readinessProbe");
    }
}

/* Shaping a second time removes members and adds them again, which changes their order. */
static void update_if_changed(json_t *pod, json_t *shaped)
{
    if (!json_equal(pod, shaped))
        (void)json_object_update(pod, shaped);
}

static int shape_target_container(json_t *pod, json_t *container, const struct pod_shape *shape,
                                  int start, struct error *error)
{
    const struct start_plan plan = {.start = (enum pod_start)start,
                                    .has_hooks = pod_has_hooks(pod)};
    json_auto_t *profile = NULL;
    /* A worker whose pod asks for no hooks starts cold as it would without Stasis. */
    int r = plan.has_hooks ? pod_engine_profile(pod, container, &profile, error) : 0;

    if (r < 0)
        return r;
    add_profile_variables(profile, container);
    return start_with_restore(json_object_get(pod, "spec"), container, shape, plan, error);
}

int pod_shape_target(json_t *pod, const struct pod_shape *shape, enum pod_start start,
                     struct error *error)
{
    json_auto_t *shaped = json_deep_copy(pod);
    json_t *metadata = kube_member(shaped, "metadata", json_object);
    json_t *spec = kube_member(shaped, "spec", json_object);
    json_auto_t *names = choose_containers(metadata, spec, shape, error);
    int r = names ? pod_check_members(pod, error) : -EINVAL;

    if (r == 0)
        r = name_snapshot(metadata, LABEL_TARGET_SNAPSHOT, shape, names, error);
    /* This comes first, or the source's probe could become the startup probe. */
    remove_source_readiness(spec);
    start_undo(spec);
    if (r == 0)
        r = shape_containers(shaped, names, shape, shape_target_container, (int)start, error);
    if (r < 0)
        return r;
    remove_agent_annotations(metadata);
    set_seccomp(spec, shape->seccomp_profile);
    update_if_changed(pod, shaped);
    return 0;
}

/* The agent adds the variables of the profile when it starts a source. So the pod stays the same
 * when a profile changes. */
static int shape_auto_container(json_t *pod, json_t *container, const struct pod_shape *shape,
                                int start, struct error *error)
{
    const struct start_plan plan = {
        .start = (enum pod_start)start, .has_hooks = true, .may_be_saved = true};

    return start_with_restore(json_object_get(pod, "spec"), container, shape, plan, error);
}

static int check_auto_pod(const json_t *pod, struct error *error)
{
    static const char *const roles[] = {LABEL_SOURCE_STANDALONE, LABEL_SOURCE_CHREK,
                                        LABEL_SOURCE_SNAPSHOT, LABEL_TARGET_CHREK,
                                        LABEL_TARGET_SNAPSHOT};
    CLEANUP(pod_engine_done) struct pod_engine engine = {0};

    for (size_t i = 0; i < sizeof roles / sizeof roles[0]; i++) {
        if (kube_label(pod, roles[i]))
            return error_set(error, "pod-shape", 0, "The pod has the label %s", roles[i]);
    }
    if (*json_member_text(kube_get(pod, "metadata", "annotations"), ANNOTATION_RESTORE_FROM) ||
        kube_annotation(pod, ANNOTATION_CONTAINER_MAP))
        return error_set(error, "pod-shape", 0, "The annotations of the pod select a snapshot");
    if (text_equal(kube_text(pod, "spec", "os", "name"), "windows"))
        return error_set(error, "pod-shape", 0, "The pod is for Windows");
    return pod_engine_read(pod, &engine, error);
}

int pod_shape_auto(json_t *pod, const struct pod_shape *shape, struct error *error)
{
    json_auto_t *shaped = json_deep_copy(pod), *names = NULL;
    json_t *metadata = kube_member(shaped, "metadata", json_object);
    json_t *spec = kube_member(shaped, "spec", json_object);
    int r = pod_check_members(pod, error);

    if (r == 0)
        r = check_auto_pod(pod, error);
    if (r < 0)
        return r;
    names = choose_containers(metadata, spec, shape, NULL);
    if (!names)
        names = json_build("[s]", pod_default_container(pod));
    if (json_array_size(names) != 1)
        return error_set(error, "pod-shape", 0, "The label is for one container, not %zu",
                         json_array_size(names));
    set_string_member(kube_member(metadata, "labels", json_object), LABEL_AUTO, "true");
    r = set_targets(kube_member(metadata, "annotations", json_object), names, error);
    if (r == 0)
        r = start_check_names(spec,
                              kube_find(json_object_get(spec, "containers"), "name",
                                        json_string_value(json_array_get(names, 0))),
                              error);
    start_undo(spec);
    if (r == 0)
        r = shape_containers(shaped, names, shape, shape_auto_container, POD_START_INJECT, error);
    if (r < 0)
        return r;
    remove_agent_annotations(metadata);
    update_if_changed(pod, shaped);
    return 0;
}

/* Whether the container has a control directory on an emptyDir volume, in which the agent reports
 * results. */
static bool has_control(const json_t *spec, const json_t *container)
{
    static const char *const variables[] = {VARIABLE_CONTROL, VARIABLE_CONTROL_OLD};
    const json_t *environment = json_object_get(container, "env"), *mount, *volume;
    const char *directory = CONTROL_DIRECTORY;

    /* The newer variable is read last and has priority. */
    for (size_t i = 2; i-- > 0;) {
        const json_t *variable = kube_find(environment, "name", variables[i]);

        if (variable && *json_member_text(variable, "value"))
            directory = json_member_text(variable, "value");
    }
    mount = kube_find(json_object_get(container, "volumeMounts"), "mountPath", directory);
    volume =
        mount ? kube_find(json_object_get(spec, "volumes"), "name", json_member_text(mount, "name"))
              : NULL;
    return json_is_object(json_object_get(volume, "emptyDir"));
}

static int check_waiting(const json_t *spec, const json_t *names, struct error *error)
{
    size_t i;
    json_t *name;

    json_array_foreach(names, i, name)
    {
        if (container_only_waits(
                kube_find(json_object_get(spec, "containers"), "name", json_string_value(name))))
            continue;
        (void)error_set(error, "pod-unfit", 0,
                        "The command of container '%s' does not only wait for a restore",
                        json_string_value(name));
        return -EINVAL;
    }
    return 0;
}

static int check_control(const json_t *spec, const json_t *names, bool required,
                         struct error *error)
{
    size_t i;
    json_t *name;

    json_array_foreach(names, i, name)
    {
        const json_t *container =
            kube_find(json_object_get(spec, "containers"), "name", json_string_value(name));

        if (container && (!required || has_control(spec, container)))
            continue;
        (void)error_set(error, "pod-unfit", 0,
                        container ? "Container '%s' has no control volume"
                                  : "The pod has no container '%s'",
                        json_string_value(name));
        return -EINVAL;
    }
    return 0;
}

/* `role`: the label of a source or of a target. */
static int name_prepared_pod(json_t *pod, const struct pod_shape *shape, const char *role,
                             struct error *error)
{
    json_t *spec = json_object_get(pod, "spec");
    json_auto_t *metadata = json_deep_copy(kube_member(pod, "metadata", json_object));
    json_auto_t *names = choose_containers(metadata, spec, shape, error);
    bool is_target = text_equal(role, LABEL_TARGET_SNAPSHOT);
    /* A source with hooks need not know of snapshots. */
    int r = names ? check_control(spec, names, is_target || !pod_has_hooks(pod), error) : -EINVAL;

    if (r == 0 && is_target)
        r = check_waiting(spec, names, error);
    if (r == 0)
        r = name_snapshot(metadata, role, shape, names, error);
    if (r == 0)
        (void)json_object_set(pod, "metadata", metadata);
    return r;
}

int pod_name_source(json_t *pod, const struct pod_shape *shape, struct error *error)
{
    return name_prepared_pod(pod, shape, LABEL_SOURCE_SNAPSHOT, error);
}

int pod_name_target(json_t *pod, const struct pod_shape *shape, struct error *error)
{
    if (kube_label(pod, LABEL_SOURCE_SNAPSHOT)) {
        (void)error_set(error, "pod-unfit", 0, "The pod was created for a checkpoint");
        return -EINVAL;
    }
    return name_prepared_pod(pod, shape, LABEL_TARGET_SNAPSHOT, error);
}

json_t *pod_source_job(const char *name, const char *namespace, json_t *template, const char *id,
                       unsigned deadline_sec)
{
    return json_build("{ss ss s{ss ss s{ss}} s{si si si sO}}", "apiVersion", "batch/v1", "kind",
                      "Job", "metadata", "name", name, "namespace", namespace, "labels",
                      LABEL_ID_SNAPSHOT, id, "spec", "backoffLimit", 0, "activeDeadlineSeconds",
                      (int)(deadline_sec ? deadline_sec : JOB_DEADLINE_SEC),
                      "ttlSecondsAfterFinished", JOB_KEEP_SEC, "template", template);
}
