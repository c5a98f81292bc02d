/* SPDX-License-Identifier: Apache-2.0 */
/* Determines the type of unquoted YAML scalars by the rules of kubectl, which follow YAML 1.1:
 * "yes" and "n" are booleans, and "0644" is 420. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "base/yaml/yaml-tree.h"

/* The value of a scalar without quotes or a tag: a boolean, a number, null or a string. NULL: the
 * text is not valid UTF-8. */
json_t *yaml_plain_scalar(const char *text, enum yaml_dialect dialect);

/* The value of any other scalar; `tag` may be NULL. Unknown tags give a string. Returns NULL if the
 * text does not fit the tag. */
json_t *yaml_tagged_scalar(const char *text, size_t length, const char *tag,
                           enum yaml_dialect dialect);

/* The name that kubectl makes of a key: of its value, and of a scalar without quotes or a tag. The
 * caller frees it. NULL: the value is null or a collection. */
char *yaml_key(const json_t *value);
char *yaml_plain_key(const char *text);

/* Whether a string of YAML_SETTINGS (may be NULL) is one of the spellings of true. */
bool yaml_is_true(const char *text);

/* Whether the value is a real number that is exactly an integer. */
bool yaml_real_is_whole(const json_t *value, json_int_t *ret);

/* Whether all YAML parsers take the unquoted text for a string. */
bool yaml_scalar_is_text(const char *text);

/* Formats a number with a point or an exponent, in the shortest form that gives the same value. The
 * caller frees it. */
char *yaml_real(double value);
