/* SPDX-License-Identifier: Apache-2.0 */
/* The finalizers by which the operator keeps an object until its snapshot is deleted. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "base/basic/error.h"
#include "kube/client/client.h"

bool finalizer_is_set(const json_t *object, const char *name);

/* Returns all finalizers of the object, with or without this one, as a new tree. */
json_t *finalizer_list(const json_t *object, const char *name, bool with);

/* Removes the finalizers of all objects when the operator is uninstalled. Otherwise, the objects
 * and their namespaces could not be deleted. For command-line use. `namespace` "":
 * all namespaces. Errors: those of kube/client/client.h. */
int finalizers_remove(struct kube_client *client, const char *namespace, struct error *error);
