/* SPDX-License-Identifier: Apache-2.0 */
/* Errors as JSON, for files and messages that another program reads. Processes that are connected
 * by a socket send a struct error_packet instead (base/basic/error-packet.h). */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"

/* Adds "code", "message", "number" (the errno of the cause, if known) and "cure" (what to do, from
 * the catalogue) to an object. Malformed UTF-8 in the message becomes U+FFFD. */
void error_to_json(const struct error *error, json_t *object);

/* Reads an error that error_to_json() wrote into `error` (may be NULL), and returns its negative
 * errno as error_set() does. A missing or unknown code becomes "system". */
int error_from_json(const json_t *object, struct error *error);
