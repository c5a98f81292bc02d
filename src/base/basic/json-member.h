/* SPDX-License-Identifier: Apache-2.0 */
/* Access to members of JSON objects. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <string.h>

/* Returns the string value of a member, or "" when the member is missing or not a string. */
static inline const char *json_member_text(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));

    return text ? text : "";
}

/* Whether a text contains one of the strings of a member, which is an array of them or missing. */
static inline bool json_member_occurs_in(const json_t *object, const char *key, const char *text)
{
    const json_t *parts = json_object_get(object, key);

    for (size_t i = 0; i < json_array_size(parts); i++)
        if (strstr(text, json_string_value(json_array_get(parts, i))))
            return true;
    return false;
}
