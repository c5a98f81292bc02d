/* SPDX-License-Identifier: Apache-2.0 */
/* Recognizes commands with which a container waits for a restore. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#define ENTRYPOINT "/usr/local/bin/restore-entrypoint"
#define SMART_ENTRYPOINT "/usr/local/bin/smart-entrypoint"

/* The $0 of the shell script that waits. The container's own command follows it. */
#define WAIT_SCRIPT_NAME "snapshot-waits"

/* Whether the member `command` of a container starts one of these two programs, or the copy that an
 * init container has brought. */
bool command_is_entrypoint(const json_t *command);

/* Whether the dynamic loader hands the command of the container's image to the entry point. */
bool container_has_hook(const json_t *container);

/* Whether the container's command sleeps, and never starts a workload. */
bool container_only_sleeps(const json_t *container);

/* Whether the container does nothing until a restore. Otherwise, the agent would restore a second
 * program into it, and end both after a failure. */
bool container_only_waits(const json_t *container);
