/* SPDX-License-Identifier: Apache-2.0 */
/* What a user should know of the start that a copy continues: for the line of the flag, and for the
 * event of the label. Pure functions of a manifest, which is untrusted. */
#pragma once

#include <jansson.h>
#include <stdint.h>

/* Returns a text such as "saved 3 h ago", or NULL if the manifest has no valid date. `now`: in
 * seconds since 1970. The caller frees it. */
char *auto_origin_age(const json_t *manifest, int64_t now);

/* Returns a sentence, without a full stop, about the services that the start has asked, or NULL if
 * there were none. It is short, and has only printable ASCII. The caller frees it. */
char *auto_origin_services(const json_t *manifest);
