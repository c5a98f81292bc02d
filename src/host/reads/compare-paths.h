/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the list "paths" of READ_FILES_NAME (compare.h): links, folders, and what was missing.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <sys/types.h>

#define READ_TYPE_NONE "none"
#define READ_TYPE_FOLDER "folder"
#define READ_TYPE_UNKNOWN "unknown" /* nothing matches it */

/* These return the members "type" and "rights". The mode of a missing file is 0. */
const char *read_path_type(mode_t mode);
json_t *read_path_rights(mode_t mode, uid_t owner, gid_t group);

/* Whether a path, or a folder above it, matches a pattern of the member "exempt". */
bool read_path_is_exempt(const json_t *patterns, const char *path);

/* Returns a sentence on what differs below `root`, or NULL. The caller frees it. */
char *read_path_find_difference(const json_t *entry, const json_t *exempt, int root);
