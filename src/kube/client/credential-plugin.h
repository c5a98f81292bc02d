/* SPDX-License-Identifier: Apache-2.0 */
/* Credential plugins: programs named in a kubeconfig that log the user in, for example at a cloud
 * provider (kubernetes.io, "client-go credential plugins"). */
#pragma once

#include <jansson.h>
#include <stdint.h>

#include "base/basic/error.h"

struct credential_plugin;

/* Reads the member "exec" of a user. `cluster`: passed to the plugin if it asks for that.
 * `directory`: base of relative paths. "kube-config" */
int credential_plugin_read(const json_t *exec, const json_t *cluster, const char *directory,
                           struct credential_plugin **ret, struct error *error);

/* Accepts NULL. */
void credential_plugin_free(struct credential_plugin *plugin);

struct cluster_credentials {
    char *token, *certificate, *key; /* certificate and key as PEM text; may be NULL */
    int64_t end_usec;                /* expiry since 1970; INT64_MAX: unknown */
};

void cluster_credentials_done(struct cluster_credentials *credentials);

/* Runs the plugin and waits until the user has logged in. Its messages go to standard error.
 * "kube-plugin-failed", "interrupted" */
int credential_plugin_run(const struct credential_plugin *plugin, struct cluster_credentials *ret,
                          struct error *error);
