/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Jansson builds no value from a string that is not UTF-8, and a list that gets no value simply
 * stays shorter. So that nothing is lost that way, failures are remembered, as ferror(3) does for a
 * stream.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "base/basic/error.h"

/* Like json_pack(), which tools/check-words forbids. */
json_t *json_build(const char *format, ...);

/* Returns "text-not-utf8" or "out-of-memory" if json_build() has failed in this thread since the
 * last call. Call it before the values are published. */
int json_build_check(struct error *error);

/* Returns a name with any bytes: a string if it is UTF-8, or else {"hex": DIGITS}. */
json_t *json_build_name(const char *name);

/* Returns such a name, or NULL for other values. The caller frees it. */
char *json_read_name(const json_t *value);

/* Takes `value`, and appends it unless the array has an equal one. Returns whether it is new. */
bool json_array_append_once(json_t *array, json_t *value);
