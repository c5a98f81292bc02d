/* SPDX-License-Identifier: Apache-2.0 */
/* The container that a command line names with --container or --container-pid. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <sys/types.h>

#include "programs/snapshotctl/invocation.h"

struct container_choice {
    char *service; /* no container, but a service that systemd starts again
                      (programs/snapshotctl/service.h) */
    pid_t pid;     /* its first process */
    json_t *facts; /* for the manifest (container_facts); NULL with --container-pid */
    /* What its engine does when it ends, as far as that is known (struct container). */
    bool removed_at_end, restarted_at_end;
};

/* Whether the command line names a container. */
bool container_is_chosen(const struct invocation *invocation);

/* Finds the container. `ends`: the caller will end it, and has to know what its engine does then.
 * Free the result with container_choice_done. Errors: see host/container/runtime.h. */
int container_choice_find(const struct invocation *invocation, bool ends,
                          struct container_choice *ret_choice, struct error *error);

/* The default name for a snapshot of the container: its name, or else its id. Borrowed; NULL if
 * neither is known or valid. */
const char *container_choice_id(const struct container_choice *choice);

void container_choice_done(struct container_choice *choice);
