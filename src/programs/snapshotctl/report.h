/* SPDX-License-Identifier: Apache-2.0 */
/* Reports an error to the user. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdio.h>

#include "base/basic/error.h"

/* Prints the message, the reason and the remedy on standard error. With `json`, also prints the
 * error as an object on standard output. `command` is the name of the command, or NULL. */
void error_report(const struct error *error, const char *command, bool json);

/* Prints a finding of a check: "LABEL  CODE  MESSAGE". */
void print_finding(const char *label, const char *code, const char *message);

/* Returns the members that all findings have: "code", "level", "message", and "why" and "cure" from
 * the catalogue. */
json_t *finding_to_json(const char *code, const char *level, const char *message);

/* Prints "  LABEL TEXT" with line breaks; further lines are aligned with the text. */
void print_labelled(FILE *stream, const char *label, const char *text);

/* Prints what to do, and where the documents are installed if `cure` refers to one. */
void print_remedy(FILE *stream, const char *cure);
