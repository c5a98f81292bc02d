/* SPDX-License-Identifier: Apache-2.0 */
/* Finds an engine in command lines, also behind an interpreter, a launcher, `sh -c` or `eval`. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

/*
 * Looks for one of `patterns` in `commands`, an array of arrays of strings. A pattern is the name
 * of a program or Python module, and then its first arguments: "vllm serve".
 *
 * Returns the arguments that follow the pattern, a new reference, or NULL. A process of the engine
 * is preferred to the script of a shell, in which variables are not expanded.
 */
json_t *command_line_find(const json_t *commands, const json_t *patterns);

/* The same for one command, without a look into scripts. */
json_t *command_line_match(const json_t *command, const json_t *patterns);

/* The value that a command such as `env NAME=VALUE PROGRAM` gives one of these variables, or NULL.
 * Borrowed. */
const char *command_line_variable(const json_t *command, const json_t *names);

/* These take "_" for "-" in a flag, as the parsers of engines do. The last one appends each value
 * of each of `flags`, which may be repeated and have several. */
bool arguments_have_flag(const json_t *arguments, const char *flag);
bool arguments_have_any(const json_t *arguments, const json_t *flags);
void arguments_append_values(json_t *values, const json_t *arguments, const json_t *flags);
