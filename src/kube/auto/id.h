/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The id of the snapshots of a pod with LABEL_AUTO: one digest for its template, and one for its
 * class of node (docs/reference/label.md). Pure functions. A change of what they digest makes all
 * such pods start cold once after an upgrade.
 *
 * Both digests come from the pod's specification and the node alone, because the container does not
 * exist yet. The first covers the template as it is written, without the variables that may differ.
 * It also covers devices, security contexts, terminal, service account, runtime class, shared
 * namespaces, and the annotations for engine, profile, model and reconnecting. The second covers
 * the processor and the page size, and GPUs and driver only if the container may get a GPU.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "kube/auto/messages.h"

/* Everything is borrowed. */
struct node_facts {
    const char *architecture; /* as uname(2) has it */
    const char *features;     /* of processor_parse_features() */
    long page_size;
    const char *driver;        /* NULL: none */
    const char *const *models; /* of the GPUs, in any order */
    size_t model_count;
};

struct class_name {
    uint32_t digest;
    char text[AUTO_NAME_MAXIMUM]; /* for people */
};

/* For a container without GPUs, only the processor counts. */
struct node_class {
    struct class_name without_gpus, with_gpus;
    unsigned processors; /* of the node, and in neither digest; 0: not known */
};

struct node_class node_class_of(const struct node_facts *facts);

/* Returns the digest of a class for only one number of processors. */
uint32_t class_digest_with_processors(uint32_t digest, unsigned processors);

struct auto_template {
    uint64_t digest;
    bool may_use_gpus;
    unsigned processors; /* its CPU limit, rounded up, which is not in the digest; 0: none */
};

/* `pod`: from the API server. `container`: a name. */
struct auto_template auto_template_of(const json_t *pod, const char *container);

/* Returns a report that has only `id`, `node_class` and `processors`. */
struct auto_report auto_identify(const struct auto_template *template,
                                 const struct node_class *node_class);

/* The same with the second id of the container, which only those with as many processors share. It
 * gets that after the answer AUTO_OTHER_ID. The first id is for the number of its first pod. When
 * that object has been removed, the next pod takes the first id, and is saved once more. The
 * processors that a kubelet reserves for other pods are not subtracted. */
struct auto_report auto_identify_by_processors(const struct auto_template *template,
                                               const struct node_class *node_class);
