/* SPDX-License-Identifier: Apache-2.0 */
/* Hides secrets in the arguments of commands before these appear in messages, events and
 * reports. */
#pragma once

#include "base/basic/text.h"

/*
 * Appends an argument to `text` and replaces secrets in it by "***": the value of an option or
 * variable whose name suggests a secret ("--api-key=...", "HF_TOKEN=...", "Authorization: ..."),
 * the argument that follows such an option, and the password in a URL. They are also found inside
 * an argument, such as the script of `sh -c`. `before` is from secret_next_before(), or NULL.
 * Returns the result of buffer_append().
 */
int secret_hide(struct buffer *text, const char *before, const char *argument);

/* Returns `before` for the argument that follows `argument`. That is mostly `argument` itself, but
 * vLLM takes several values after one --api-key. */
const char *secret_next_before(const char *before, const char *argument);
