/* SPDX-License-Identifier: Apache-2.0 */
/* Names of existing objects, for completion. NULL ends each list; the caller frees the list and the
 * names. Errors give an empty list, because completion can't report them. */
#pragma once

#include <stdbool.h>

/* `root` and `store` are the values of these options, or NULL. With versions, the names are
 * "ID@VERSION". */
char **snapshot_references(const char *root, const char *store, bool with_versions);
char **known_workloads(const char *root);
char **process_ids(void);
