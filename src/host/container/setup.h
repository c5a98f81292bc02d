/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the runtime and its hooks have put into a container before its program started, such as the
 * links to the node's GPU driver. They do the same for a target, so a snapshot leaves it out.
 *
 * containerd, Docker, CRI-O and podman start a container in two steps. `create` forks the first
 * process, runs the hooks and writes a pid file. Only `start` lets that process execute the
 * program. So between the start of the process and the time of the pid file, only the runtime
 * changes files. Those from before, as after a restart or `podman cp`, are the workload's.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <sys/types.h>

#include "host/container/view.h"
#include "host/files/period.h"

struct container_setup {
    struct period period; /* empty if it is unknown; then everything counts as the workload's */
    json_t *spec;         /* OCI runtime spec; NULL if it is unknown */
};

/* Reads the setup of the container whose first process is `first`, as far as the process that has
 * started it shows it. The caller frees it with container_setup_done(). */
void container_setup_read(pid_t first, struct container_setup *ret);
void container_setup_done(struct container_setup *setup);

/* Returns whether a hook has mounted this tmpfs, and nothing in it has changed since. */
bool container_setup_has_tmpfs(const struct container_setup *setup,
                               const struct container_view *view, const struct mount *mount);
