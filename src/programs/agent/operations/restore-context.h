/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file from which a restored worker of Dynamo 1.3 learns its new environment. Its memory has
 * the environment of the source: another pod, and perhaps other addresses of servers.
 */
#pragma once

#include "base/basic/error.h"
#include "host/container/runtime.h"

/* Whether the file has this variable. */
bool restore_context_has_variable(const char *name);

/* Writes the file in the control directory, unless it exists. Dynamo's own entry point writes it,
 * too. It has the variables that Dynamo has published for this purpose, and no other, because the
 * environment may contain secrets. "container-deliver", "container-not-running" */
int restore_context_write(const struct container *container, const char *directory,
                          struct error *error);
