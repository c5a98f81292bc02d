/* SPDX-License-Identifier: Apache-2.0 */
/* `run --auto --ready URL`: a URL in place of a profile (docs/reference/flag.md). */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"

/* Reads a URL such as "http://localhost:8000/health". `*ret_profile` is a new reference to the
 * profile that it stands for, with `port` and `ready`. "usage" */
int ready_url_parse(const char *url, json_t **ret_profile, struct error *error);

/* Adds a profile from ready_url_parse() to `own`, that of the user, and returns a new reference.
 * `found` is what profile_find() makes of `own` and the command. Both may be NULL. */
json_t *ready_url_combine(const json_t *of_url, const json_t *own, const json_t *found);
