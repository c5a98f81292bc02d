/* SPDX-License-Identifier: Apache-2.0 */
/* Reads members of API objects, and creates URL paths. A member that is missing or has the wrong
 * type gives NULL or 0, so callers need not check the form of the server's answers. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

/* The value at a path of member names, such as kube_get(pod, "status", "phase"), or NULL. */
#define kube_get(object, ...) kube_get_at((object), (const char *const[]){__VA_ARGS__, NULL})

/* The same for texts and whole numbers. Texts are borrowed. */
#define kube_text(object, ...) kube_text_at((object), (const char *const[]){__VA_ARGS__, NULL})
#define kube_number(object, ...) kube_number_at((object), (const char *const[]){__VA_ARGS__, NULL})

json_t *kube_get_at(const json_t *object, const char *const *names);
const char *kube_text_at(const json_t *object, const char *const *names);
int64_t kube_number_at(const json_t *object, const char *const *names);

/* The member of an object with this name. If it is missing or null, creates it with `make`
 * (json_object or json_array). Borrowed. */
json_t *kube_member(json_t *object, const char *name, json_t *(*make)(void));

/* "" if missing, so that they can always be compared. */
const char *kube_name(const json_t *object);
const char *kube_namespace(const json_t *object);
const char *kube_uid(const json_t *object);
const char *kube_resource_version(const json_t *object);

const char *kube_label(const json_t *object, const char *key);      /* NULL: none */
const char *kube_annotation(const json_t *object, const char *key); /* NULL: none */

/* The first object of a list whose member `key` is this text, or NULL. Borrowed. */
json_t *kube_find(const json_t *list, const char *key, const char *text);

/* The entry of status.conditions with this type, or NULL. */
json_t *kube_condition(const json_t *object, const char *type);

/* Whether the condition exists and is "True". */
bool kube_condition_is_true(const json_t *object, const char *type);

/* A type of objects as in URLs. */
struct kube_resource {
    const char *api;    /* "v1", "batch/v1", "nvidia.com/v1alpha1" */
    const char *plural; /* "pods" */
};

extern const struct kube_resource kube_pods, kube_nodes, kube_jobs, kube_events, kube_leases,
    kube_secrets, kube_config_maps, kube_persistent_volume_claims;

/* "/api/v1/namespaces/default/pods/name/status". `namespace` NULL or "": all namespaces, or a
 * type without them. `name` and `subresource` may be NULL. Encodes the names. The caller frees the
 * path. */
char *kube_path(const struct kube_resource *resource, const char *namespace, const char *name,
                const char *subresource);

/* Encodes a text for use in a URL query. The caller frees it. */
char *kube_encode(const char *text);

/* "2026-11-21T10:11:12Z", and the same with microseconds, which leases use. The caller frees it. */
char *kube_time(int64_t date_usec);
char *kube_micro_time(int64_t date_usec);

/* Accepts both forms, with any number of digits. Returns 0 or -EINVAL. */
int kube_time_parse(const char *text, int64_t *ret_date_usec);
