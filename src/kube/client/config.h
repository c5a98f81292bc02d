/* SPDX-License-Identifier: Apache-2.0 */
/* The address of the API server and the credentials: from the service account of a pod, or from a
 * kubeconfig file (kubernetes.io, "Organizing Cluster Access Using kubeconfig Files"). */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"

#define KUBE_FILE_MAXIMUM \
    ((size_t)4 << 20) /* of a kubeconfig, and of the files that it refers to */

struct credential_plugin;

struct kube_config {
    char *server;          /* "https://10.0.0.1:6443", without a slash at the end */
    char *tls_server_name; /* NULL: the host of `server` */
    char *proxy;           /* its URL; NULL: as the environment says */
    json_t *headers;       /* pairs of name and value, for impersonation; may be NULL */
    char *namespace;       /* default namespace; never NULL */
    bool insecure;         /* do not check the certificate of the server */

    /* Each as the path of a file or as PEM text, or both NULL. */
    char *ca_file, *ca_data;
    char *certificate_file, *certificate_data;
    char *key_file, *key_data;

    char *token;      /* fixed, or last read from token_file */
    char *token_file; /* read again after a minute */
    uint64_t token_read_usec;

    /* Provides the token or certificate and key; may be NULL. */
    struct credential_plugin *plugin;
    int64_t token_end_usec; /* since 1970; expiry of a token from the plugin */
};

/* Uses the service account of the pod in which this program runs. `root`: prefix of its paths for
 * tests, or NULL. "kube-config": not in a pod, or no service account. */
int kube_config_in_cluster(const char *root, struct kube_config **ret, struct error *error);

/* Reads a kubeconfig file. `path` NULL: the files of $KUBECONFIG, of which earlier ones have
 * priority, or else ~/.kube/config. `context` NULL: the current one. Does not run credential
 * plugins. "kube-config"; "kube-config-plugin": unsupported type of credentials. */
int kube_config_from_file(const char *path, const char *context, struct kube_config **ret,
                          struct error *error);

/* The same for the text of a file. `directory`: the base of relative paths. */
int kube_config_parse(const char *text, size_t length, const char *directory, const char *context,
                      struct kube_config **ret, struct error *error);

/* For services: uses the service account in a pod, and a kubeconfig file elsewhere. Runs no
 * credential plugins: "kube-config-plugin". */
int kube_config_find(struct kube_config **ret, struct error *error);

/* For command-line programs: uses the kubeconfig file. Without a file and `context`, uses the
 * service account of the pod. Runs the credential plugin, and runs it again when the credentials
 * expire. Further errors: "kube-plugin-failed", "interrupted". */
int kube_config_of_user(const char *context, struct kube_config **ret, struct error *error);

/* Returns the current token, or NULL. `now_usec`: of a monotonic clock. `again`: the server has
 * refused the last token, so read its file or run the plugin now; if that fails, the last token
 * stays. Borrowed. */
const char *kube_config_token(struct kube_config *config, uint64_t now_usec, bool again);

void kube_config_free(struct kube_config *config);
