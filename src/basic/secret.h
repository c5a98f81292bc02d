/* SPDX-License-Identifier: Apache-2.0 */
/* Hides secrets in the arguments of commands before these appear in messages, events and
 * reports. */
#pragma once

#include "basic/text.h"

/*
 * Appends an argument to `text` and replaces secrets in it by "***": the value of an option or
 * variable whose name suggests a secret ("--api-key=...", "HF_TOKEN=...", "Authorization: ..."),
 * the argument that follows such an option, and the password in a URL. They are also found inside
 * an argument, such as the script of `sh -c`. `before` is the argument before this one, or NULL.
 * Returns the result of buffer_append().
 */
int secret_hide(struct buffer *text, const char *before, const char *argument);
