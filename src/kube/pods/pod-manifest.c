/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/pods/pod-manifest.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/yaml/yaml-scalar.h"
#include "base/yaml/yaml-tree.h"
#include "kube/client/object.h"

enum { MANIFEST_MAXIMUM_MIB = 64 };

static const char *shown_path(const char *path)
{
    return text_equal(path, "-") ? "standard input" : path;
}

static const char *kind_name(const json_t *object)
{
    const char *kind = kube_text(object, "kind");

    return kind ? kind : "object without a kind";
}

/* For kubectl, any object with `items` is a list. It can't read a list in a list, but Kustomize
 * can, and knows it by its kind. */
static bool is_object_list(const json_t *object, bool nested)
{
    const json_t *items = json_object_get(object, "items");

    if (text_ends_with(kind_name(object), "List"))
        return json_is_array(items) || json_is_null(items);
    return !nested && json_is_object(json_array_get(items, 0));
}

/* API servers leave out the type of the items of a PodList. They get it as their first members. */
static void inherit_type(json_t *item, const json_t *list)
{
    const char *kind = json_member_text(list, "kind");
    size_t length = strlen(kind) - (text_ends_with(kind, "List") ? strlen("List") : 0);
    json_auto_t *typed = NULL;

    if (length == 0 || !json_is_object(item) || *json_member_text(item, "kind"))
        return;
    typed = json_build(
        "{sO* ss%}", "apiVersion",
        json_object_get(*json_member_text(item, "apiVersion") ? item : list, "apiVersion"), "kind",
        kind, length);
    (void)json_object_update_missing(typed, item);
    (void)json_object_clear(item);
    (void)json_object_update(item, typed);
}

/* `list`: the one whose items these are, or NULL. The parser limits the depth. */
static void append_objects(json_t *flat, const json_t *objects, const json_t *list)
{
    size_t i;
    json_t *object;

    json_array_foreach(objects, i, object)
    {
        if (list)
            inherit_type(object, list);
        if (is_object_list(object, list != NULL))
            append_objects(flat, json_object_get(object, "items"), object);
        else
            (void)json_array_append(flat, object);
    }
}

json_t *pod_manifest_expand(const json_t *objects)
{
    json_t *flat = json_array();

    append_objects(flat, objects, NULL);
    return flat;
}

json_t *pod_manifest_template(json_t *object)
{
    json_t *template = kube_get(object, "spec", "template");

    if (text_equal(kube_text(object, "kind"), "CronJob"))
        template = kube_get(object, "spec", "jobTemplate", "spec", "template");
    else if (text_equal(kube_text(object, "kind"), "Pod"))
        template = object;
    return json_is_array(kube_get(template, "spec", "containers")) ? template : NULL;
}

static void quantities_to_text(json_t *value, bool quantities)
{
    const char *key;
    json_t *member;
    size_t i;

    json_array_foreach(value, i, member) quantities_to_text(member, false);
    json_object_foreach(value, key, member)
    {
        bool quantity = quantities || text_equal(key, "sizeLimit") || text_equal(key, "divisor");

        if (quantity && json_is_real(member)) {
            CLEANUP(free_ptr) char *text = yaml_real(json_real_value(member));

            (void)json_object_set_new(value, key, json_string(text));
        } else {
            quantities_to_text(member, text_equal(key, "limits") || text_equal(key, "requests") ||
                                           text_equal(key, "overhead"));
        }
    }
}

void pod_manifest_quote_quantities(json_t *pod)
{
    quantities_to_text(json_object_get(pod, "spec"), false);
}

int pod_manifest_read_text(const char *path, char **ret_text, size_t *ret_length,
                           struct error *error)
{
    int r = file_read(AT_FDCWD, text_equal(path, "-") ? "/dev/stdin" : path,
                      (size_t)MANIFEST_MAXIMUM_MIB << 20, ret_text, ret_length);

    if (r == -EFBIG)
        return error_set(error, "manifest-unfit", 0, "The manifest in %s is larger than %d MiB",
                         shown_path(path), MANIFEST_MAXIMUM_MIB);
    return r < 0 ? error_set(error, "manifest-unfit", r, "Could not read %s", shown_path(path)) : 0;
}

int pod_manifest_read(const char *path, json_t **ret_objects, struct error *error)
{
    CLEANUP(free_ptr) char *text = NULL;
    json_auto_t *objects = NULL;
    size_t length = 0;
    int r = pod_manifest_read_text(path, &text, &length, error);

    if (r < 0)
        return r;
    r = yaml_parse_manifest(text, length, YAML_LIKE_KUBECTL, &objects, error);
    if (r < 0)
        return error_wrap(error, r, "%s", shown_path(path));
    *ret_objects = pod_manifest_expand(objects);
    return 0;
}

/* Removes the labels by which a controller finds its pods. Otherwise, it would take the new pod for
 * one of them. */
static void remove_owned_labels(json_t *labels)
{
    static const char *const keys[] = {"pod-template-hash",
                                       "controller-revision-hash",
                                       "controller-uid",
                                       "job-name",
                                       "pod-template-generation",
                                       "statefulset.kubernetes.io/pod-name",
                                       "apps.kubernetes.io/pod-index"};
    const char *key;
    json_t *value;
    void *next;

    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++)
        (void)json_object_del(labels, keys[i]);
    json_object_foreach_safe(labels, next, key, value)
    {
        if (text_starts_with(key, "batch.kubernetes.io/"))
            (void)json_object_del(labels, key);
    }
}

/* Removes the entries whose name begins with `prefix` from a list of objects. */
static void remove_entries(json_t *list, const char *prefix)
{
    for (size_t i = json_array_size(list); i-- > 0;) {
        const char *name = kube_text(json_array_get(list, i), "name");

        if (name && text_starts_with(name, prefix))
            (void)json_array_remove(list, i);
    }
}

/* Removes what the cluster has added to a running pod: its node, and the volume with the token of
 * its service account. */
static void remove_runtime_fields(json_t *spec)
{
    static const char *const lists[] = {"containers", "initContainers"};

    (void)json_object_del(spec, "nodeName");
    remove_entries(json_object_get(spec, "volumes"), "kube-api-access-");
    for (size_t i = 0; i < 2; i++) {
        size_t k;
        json_t *container;

        json_array_foreach(json_object_get(spec, lists[i]), k, container)
            remove_entries(json_object_get(container, "volumeMounts"), "kube-api-access-");
    }
}

/* Returns whether a container mounts a volume, or uses it as a block device. */
static bool is_volume_used(const json_t *spec, const char *name)
{
    static const char *const lists[] = {"containers", "initContainers"};
    static const char *const uses[] = {"volumeMounts", "volumeDevices"};

    for (size_t i = 0; i < 4; i++) {
        size_t k;
        json_t *container;

        json_array_foreach(json_object_get(spec, lists[i / 2]), k, container)
        {
            if (kube_find(json_object_get(container, uses[i % 2]), "name", name))
                return true;
        }
    }
    return false;
}

/*
 * A StatefulSet gives each replica a volume for each of its claim templates. This pod is no
 * replica. It gets new volumes, which are deleted with it: the claim of a replica contains data of
 * a program that may be running.
 */
static void add_template_volumes(const json_t *object, json_t *spec)
{
    size_t i;
    json_t *template;

    json_array_foreach(kube_get(object, "spec", "volumeClaimTemplates"), i, template)
    {
        const char *name = kube_name(template);

        if (!kube_find(json_object_get(spec, "volumes"), "name", name) &&
            is_volume_used(spec, name))
            (void)json_array_append_new(
                kube_member(spec, "volumes", json_array),
                json_build("{ss s{s{s{sO* sO*} sO*}}}", "name", name, "ephemeral",
                           "volumeClaimTemplate", "metadata", "labels",
                           kube_get(template, "metadata", "labels"), "annotations",
                           kube_get(template, "metadata", "annotations"), "spec",
                           json_object_get(template, "spec")));
    }
}

static char *object_name(const json_t *object)
{
    const char *prefix = kube_text(object, "metadata", "generateName");
    char *name = text_copy(*kube_name(object) ? kube_name(object) : prefix ? prefix : "");
    size_t length = strlen(name);

    /* A generateName usually ends with '-', but a name must end with a letter or a digit. */
    while (length > 0 && strchr("-.", name[length - 1]))
        name[--length] = 0;
    return name;
}

static int check_object_name(const json_t *object, struct error *error)
{
    CLEANUP(free_ptr) char *name = object_name(object);

    return *name ? 0
                 : error_set(error, "manifest-unfit", 0, "The %s has no name", kind_name(object));
}

static bool is_controller(const json_t *owner)
{
    return json_is_true(json_object_get(owner, "controller"));
}

/* Only the controller of a Job would remove it again. */
static bool is_job_finalizer(const json_t *finalizer)
{
    return text_equal(json_string_value(finalizer), "batch.kubernetes.io/job-tracking");
}

/* Removes entries of the list `key`, and the list with its last entry. */
static void remove_entries_if(json_t *metadata, const char *key, bool (*matches)(const json_t *))
{
    json_t *list = json_object_get(metadata, key);

    for (size_t i = json_array_size(list); i-- > 0;) {
        if (!matches(json_array_get(list, i)))
            continue;
        (void)json_array_remove(list, i);
        if (json_array_size(list) == 0)
            (void)json_object_del(metadata, key);
    }
}

/* Removes the metadata that belongs to one pod in one cluster. */
static void remove_cluster_metadata(json_t *metadata)
{
    static const char *const keys[] = {
        "uid",           "resourceVersion",   "generation",        "selfLink",
        "managedFields", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds"};

    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++)
        (void)json_object_del(metadata, keys[i]);
    remove_entries_if(metadata, "ownerReferences", is_controller);
    remove_entries_if(metadata, "finalizers", is_job_finalizer);
    remove_owned_labels(json_object_get(metadata, "labels"));
    (void)json_object_del(json_object_get(metadata, "annotations"),
                          "kubectl.kubernetes.io/last-applied-configuration");
}

int pod_manifest_renew(json_t *pod, struct error *error)
{
    int r = check_object_name(pod, error);

    if (r < 0)
        return r;
    if (!*json_member_text(pod, "apiVersion"))
        (void)json_object_set_new(pod, "apiVersion", json_string("v1"));
    /* Only a pod that was read from a cluster has a uid. In other manifests, nodeName and the
     * owners are the user's choice. */
    if (*kube_uid(pod)) {
        remove_runtime_fields(json_object_get(pod, "spec"));
        remove_cluster_metadata(json_object_get(pod, "metadata"));
        (void)json_object_del(pod, "status");
    }
    return 0;
}

int pod_manifest_take(json_t *object, json_t **ret_pod, struct error *error)
{
    static const char *const inherited[] = {"labels", "annotations", "finalizers",
                                            "ownerReferences"};
    const json_t *template = pod_manifest_template(object);
    CLEANUP(free_ptr) char *name = object_name(object);
    json_t *spec, *metadata;
    int r = check_object_name(object, error);

    if (r < 0)
        return r;
    spec = json_deep_copy(json_object_get(template, "spec"));
    if (*kube_uid(object) && template == object)
        remove_runtime_fields(spec);
    add_template_volumes(object, spec);
    metadata = json_build("{ss ss*}", "name", name, "namespace",
                          kube_text(object, "metadata", "namespace"));
    for (size_t i = 0; i < sizeof inherited / sizeof inherited[0]; i++) {
        const json_t *value = kube_get(template, "metadata", inherited[i]);

        if (value)
            (void)json_object_set_new(metadata, inherited[i], json_deep_copy(value));
    }
    remove_cluster_metadata(metadata);
    *ret_pod = json_build("{ss ss so so}", "apiVersion", "v1", "kind", "Pod", "metadata", metadata,
                          "spec", spec);
    return 0;
}
