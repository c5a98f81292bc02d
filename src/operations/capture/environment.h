/* SPDX-License-Identifier: Apache-2.0 */
/* The names of environment variables, which `snapshotctl inspect` shows. Values are often secrets,
 * so they are never part of a manifest. */
#pragma once

#include <jansson.h>
#include <stddef.h>
#include <sys/types.h>

enum { ENVIRONMENT_NAMES_MAXIMUM = 1024, ENVIRONMENT_NAME_BYTES = 128 };

/* Returns an array with the first names in the contents of /proc/PID/environ, which a zero byte has
 * to follow. Omits empty variables, and names that are too long or have other characters than ASCII
 * letters, digits, '_', '.' and '-'. The caller releases the array. */
json_t *environment_parse_names(const char *environment, size_t length);

/* The same for the environment with which a process was started. NULL: it can't be read. */
json_t *environment_read_names(pid_t pid);
