/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of the record of a template. Private to src/kube/pods/template*.c. */
#pragma once

#include <stddef.h>

#include "kube/pods/template.h"

/* Kinds of volumes in a record, besides those of Kubernetes. */
#define TEMPLATE_CLAIM "persistentVolumeClaim"
#define TEMPLATE_OWN_CLAIM "ephemeral" /* each pod has another one */

/* Each returns a new string. That of JSON does not depend on the order of keys. */
json_t *template_digest(const char *salt, const void *data, size_t length);
json_t *template_digest_json(const char *salt, const json_t *value);

/* Returns the member "volumes" as a new object. `container`: from the spec of the pod. */
json_t *template_describe_volumes(const struct template_subject *subject, const json_t *container,
                                  const char *salt);
