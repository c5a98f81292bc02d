/* SPDX-License-Identifier: Apache-2.0 */
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "kube/client/update.h"

static char *reference_path(const struct kube_reference *reference)
{
    return kube_path(reference->resource, reference->namespace, reference->name,
                     reference->subresource);
}

static void patch_map(json_t **patch, const char *map, const char *key, const char *value)
{
    if (!*patch)
        *patch = json_object();
    /* In a merge patch, null removes the key (RFC 7386). */
    (void)json_object_set_new(
        kube_member(kube_member(*patch, "metadata", json_object), map, json_object), key,
        value ? json_string(value) : json_null());
}

void kube_patch_label(json_t **patch, const char *key, const char *value)
{
    patch_map(patch, "labels", key, value);
}

void kube_patch_annotation(json_t **patch, const char *key, const char *value)
{
    patch_map(patch, "annotations", key, value);
}

void kube_patch(struct kube_client *client, const struct kube_reference *reference,
                const json_t *patch, const char *uid, const char *resource_version,
                kube_answer_function *function, void *context, struct kube_handle **ret)
{
    CLEANUP(free_ptr) char *path = reference_path(reference);
    json_t *whole = json_deep_copy(patch);
    struct kube_request request = {
        .method = "PATCH", .path = path, .content_type = KUBE_MERGE_PATCH, .body = whole};

    /* These members act as preconditions. The server refuses the patch if another object has taken
     * the name (uid), or if the object has changed (resourceVersion). */
    if (uid && *uid)
        (void)json_object_set_new(kube_member(whole, "metadata", json_object), "uid",
                                  json_string(uid));
    if (resource_version && *resource_version)
        (void)json_object_set_new(kube_member(whole, "metadata", json_object), "resourceVersion",
                                  json_string(resource_version));
    kube_send(client, &request, function, context, ret);
    json_decref(whole);
}

static bool set_condition_text(json_t *object, const char *name, const char *value)
{
    if (text_equal(kube_text(object, name), value))
        return false;
    (void)json_object_set_new(object, name, json_string(value));
    return true;
}

bool kube_condition_set(json_t *object, const char *type, const char *status, const char *reason,
                        const char *message, int64_t now_usec)
{
    json_t *condition = kube_condition(object, type), *all;
    CLEANUP(free_ptr) char *now = kube_time(now_usec);
    bool changed = false;

    if (!condition) {
        all = json_object_get(kube_member(object, "status", json_object), "conditions");
        if (!json_is_array(all)) {
            all = json_array();
            (void)json_object_set_new(kube_member(object, "status", json_object), "conditions",
                                      all);
        }
        condition = json_object();
        (void)json_object_set_new(condition, "type", json_string(type));
        (void)json_array_append_new(all, condition);
    }
    /* By the conventions of Kubernetes, a new reason or message alone is not a transition. */
    if (set_condition_text(condition, "status", status)) {
        (void)set_condition_text(condition, "lastTransitionTime", now);
        changed = true;
    }
    changed |= set_condition_text(condition, "reason", reason);
    return set_condition_text(condition, "message", message) || changed;
}
