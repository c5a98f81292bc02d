/* SPDX-License-Identifier: Apache-2.0 */
/* The configuration file of an engine: a map in YAML whose keys are its flags. */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"
#include "host/action/action.h"

/* Returns the arguments for which the text stands, as vLLM and SGLang make them: a new array.
 * Flags that `given` has are left out, because the command line wins. "yaml-syntax" */
int config_file_parse(const char *text, const json_t *given, json_t **ret_arguments,
                      struct error *error);

/* Reads the file of an engine, and returns what becomes `config` of the target: a new reference, or
 * NULL if it has no such file. `profile` needs only the members `commands` and `configFlags`.
 * Errors: "yaml-syntax", and those of hook_target_read_file(). */
int config_file_read(const json_t *profile, const struct hook_target *target,
                     json_t **ret_arguments, struct error *error);
