/* SPDX-License-Identifier: Apache-2.0 */
/* Queries that only work from inside a container's namespaces. A child process enters the
 * namespace, so the caller never leaves its own. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "base/basic/error.h"

/* `process` is a descriptor of /proc/<pid> in all functions. Finds out whether its IPC namespace
 * has System V objects. Error (of all): "container-view". */
int container_query_system_v(int process, bool *ret_found, struct error *error);

/* Returns the addresses of the interfaces in its network namespace, except for loopback:
 * ["10.0.0.2"]. */
int container_query_addresses(int process, json_t **ret_list, struct error *error);

/* Returns the host name in its UTS namespace. The kernel allows any bytes, so text_to_utf8() makes
 * it printable. The caller frees it. */
int container_query_host_name(int process, char **ret_name, struct error *error);
