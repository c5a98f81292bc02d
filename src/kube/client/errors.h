/* SPDX-License-Identifier: Apache-2.0 */
/* Converts answers of the API server to errors. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>

#include "base/basic/error.h"

/* Sets the error for an answer whose status is not 2xx. `body` may be NULL or any JSON. */
void kube_error_of_status(const char *method, const char *path, int status, const json_t *body,
                          struct error *error);

/* Sets an error without the text of an errno. */
void kube_error_set(struct error *error, const char *code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Returns the negative errno for a code in the list of kube/client/client.h; -EIO for others. */
int kube_errno(const char *code);

/* Whether the same request may succeed later, because the server is unreachable or overloaded. */
bool kube_error_may_pass(const struct error *error);

/* Parses a JSON object; returns NULL if the data is anything else. Accepts texts with zero bytes:
 * every user can create objects with such texts, and a list must stay readable. Readers see the
 * part before the zero byte. */
json_t *kube_json_parse(const char *data, size_t length);
