/* SPDX-License-Identifier: Apache-2.0 */
/* Determines the type of unquoted YAML scalars by the rules of kubectl, which follow YAML 1.1:
 * "yes" and "n" are booleans, and "0644" is 420. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

/* Returns a boolean, a number, null or a string. NULL: the text is not valid UTF-8. */
json_t *yaml_scalar(const char *text);

/* Whether all YAML parsers take the unquoted text for a string. */
bool yaml_scalar_is_text(const char *text);

/* Formats a number with a point or an exponent, in the shortest form that gives the same value. The
 * caller frees it. */
char *yaml_real(double value);
