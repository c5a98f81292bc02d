/* SPDX-License-Identifier: Apache-2.0 */
/* The user that a workload runs as: `snapshotctl run --user`. */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"
#include "base/proc/credentials.h"

struct workload_user {
    struct credentials credentials; /* only the ids */
    char *name, *home, *shell;
};

#define WORKLOAD_USER_INIT ((struct workload_user){0})

/* Looks up a user of this machine. The caller frees the result with workload_user_done(). Error:
 * "user-missing". */
int workload_user_find(const char *name, struct workload_user *ret, struct error *error);

void workload_user_done(struct workload_user *user);

/* Appends HOME, USER, LOGNAME and SHELL to an array, as NAME=VALUE. */
void workload_user_list_variables(const struct workload_user *user, json_t *list);

/* Sets these variables of this process. Returns 0 or a negative errno. */
int workload_user_set_environment(const struct workload_user *user);
