/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "kube/client/config-token.h"
#include "kube/client/config.h"

int kube_config_find(struct kube_config **ret, struct error *error)
{
    struct kube_config *config;
    int r;

    if (!getenv("KUBECONFIG") && kube_config_in_cluster(NULL, ret, NULL) == 0)
        return 0;
    r = kube_config_from_file(NULL, NULL, &config, error);
    if (r < 0)
        return r;
    if (config->plugin) {
        kube_config_free(config);
        (void)error_set(error, "kube-config-plugin", 0,
                        "The user of this context gets its credentials from a program (\"exec\")");
        return -EOPNOTSUPP;
    }
    *ret = config;
    return 0;
}

static bool has_file(void)
{
    const char *list = getenv("KUBECONFIG"), *home = getenv("HOME");
    CLEANUP(free_ptr) char *usual = text_format("%s/.kube/config", home ? home : "/root");

    return (list && *list) || access(usual, F_OK) == 0;
}

int kube_config_of_user(const char *context, struct kube_config **ret, struct error *error)
{
    struct kube_config *config;
    int r;

    if (!context && !has_file() && kube_config_in_cluster(NULL, ret, NULL) == 0)
        return 0;
    r = kube_config_from_file(NULL, context, &config, error);
    if (r < 0)
        return r;
    if (config->plugin)
        r = kube_config_log_in(config, error);
    if (r < 0)
        kube_config_free(config);
    else
        *ret = config;
    return r;
}
