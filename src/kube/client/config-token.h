/* SPDX-License-Identifier: Apache-2.0 */
/* Reads bearer tokens. */
#pragma once

#include <stdbool.h>

/* Returns NULL if the file can't be read or contains no valid token. The caller frees the token. */
char *kube_token_read(const char *path);

/* Whether the token is not empty, and contains no character that could add another HTTP header. */
bool kube_token_is_sound(const char *token);

struct kube_config;
struct error;

/* Runs the credential plugin of a config and stores the credentials in the config. */
int kube_config_log_in(struct kube_config *config, struct error *error);
