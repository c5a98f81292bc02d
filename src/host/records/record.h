/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the JSON files of the state directory. */
#pragma once

#include <jansson.h>

/* Reads a file in `directory`, as a new reference. Reads regular files only, because other users
 * may be able to write to the state directory. Returns 0, -EBADMSG if the file is not valid JSON,
 * or another negative errno. */
int record_read(int directory, const char *name, json_t **ret_record);
