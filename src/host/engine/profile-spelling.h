/* SPDX-License-Identifier: Apache-2.0 */
/* Accepts a profile as people write it: templates put numbers in quotes, and HTTP's methods are
 * often in small letters. */
#pragma once

#include <jansson.h>

/* Returns a copy in the one form that profile_check() and the actions know. Bodies, headers and
 * commands stay as they are, and so does whatever is wrong in another way. */
json_t *profile_respell(const json_t *profile);
