/* SPDX-License-Identifier: Apache-2.0 */
/* Access to members of JSON objects. */
#pragma once

#include <jansson.h>

/* Returns the string value of a member, or "" when the member is missing or not a string. */
static inline const char *json_member_text(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));

    return text ? text : "";
}
