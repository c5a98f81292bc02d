/* SPDX-License-Identifier: Apache-2.0 */
/* Finds members of JSON by name, at any depth. The static entrypoint gets along without a JSON
 * library. */
#pragma once

/* Returns the start of the value of the first member `name`, or NULL if it is missing or
 * incomplete. */
const char *json_scan_member(const char *text, const char *name);

/* Returns a copy of the value if it is a string without escapes, or else NULL. The caller frees it.
 */
char *json_scan_string(const char *text, const char *name);
