/* SPDX-License-Identifier: Apache-2.0 */
/* Limits the memory that parsing a JSON text takes. Jansson allocates for every value, so an
 * untrusted text is checked before it is parsed. */
#pragma once

#include <stddef.h>

enum json_shape {
    JSON_SHAPE_SOUND,
    JSON_SHAPE_DEEP,  /* objects and arrays are nested too deeply */
    JSON_SHAPE_LARGE, /* the text has too many values */
};

/* Returns the first limit that the text exceeds. Accepts any text, also one that is not JSON. */
enum json_shape json_shape(const char *data, size_t length, size_t depth_maximum,
                           size_t values_maximum);
