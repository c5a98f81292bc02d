/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Follows the objects of one type. It lists them in pages and then watches for changes. After an
 * error, it continues the watch where it stopped, or lists all objects again if the server no
 * longer has that version (410). It does not store the objects, only their names and versions
 * (kube/controller/reported.h).
 *
 * The reports are in the order of the versions. For each uid there is exactly one "added", then any
 * number of "modified", then at most one "deleted". If an object is replaced by another one of the
 * same name, "deleted" for the old one comes first. Intermediate versions may be missing.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "kube/client/client.h"

struct kube_reflector;

enum kube_change { KUBE_ADDED, KUBE_MODIFIED, KUBE_DELETED };

struct kube_notice {
    enum kube_change change;
    const char *namespace; /* "" without a namespace */
    const char *name;
    const char *uid;
    json_t *object; /* borrowed; NULL if the deletion was found by a list */
};

struct kube_reflector_options {
    const char *path;           /* kube_path() of a collection */
    const char *label_selector; /* not encoded; NULL: none */
    const char *field_selector;

    unsigned page_size;         /* 0: 50. Limits the memory for one page */
    unsigned watch_sec;         /* duration of one watch; 0: between 5 and 10 minutes */
    size_t object_maximum;      /* number of objects; more are "kube-too-large"; 0: 200,000 */
    uint32_t (*random)(void *); /* for jitter; NULL: getrandom(2) */
    void *random_context;

    /* The functions may free the reflector. */
    void (*notice)(const struct kube_notice *notice, void *context);
    /* The first or a repeated list is complete, and all its objects were reported. May be NULL. */
    void (*synced)(void *context);

    /* Reports a failure. The reflector tries again after `retry_msec`. May be NULL. */
    void (*trouble)(const struct error *error, unsigned retry_msec, void *context);
    void *context;
};

/* Starts immediately. Texts are copied. */
struct kube_reflector *kube_reflector_new(struct kube_client *client,
                                          const struct kube_reflector_options *options);

/* No function is called afterwards. Accepts NULL. */
void kube_reflector_free(struct kube_reflector *reflector);

size_t kube_reflector_count(const struct kube_reflector *reflector);

/* For metrics: since the start. */
struct kube_reflector_counts {
    uint64_t lists, pages, watches, events, troubles;
    uint64_t last_answer_usec; /* time (loop_now()) of the last answer */
};

struct kube_reflector_counts kube_reflector_counts(const struct kube_reflector *reflector);
