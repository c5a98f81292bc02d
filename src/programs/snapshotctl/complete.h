/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Completion for shells. The shells' scripts only pass the arguments typed so far to
 * `snapshotctl __complete` and show the candidates that it prints. So all shells offer the same,
 * and a script stays valid when commands change.
 */
#pragma once

#include <stddef.h>
#include <stdio.h>

/*
 * Prints the candidates for the last of the `arguments`, which may be empty; the program's name is
 * not among them. Each line is "CANDIDATE<TAB>DESCRIPTION". The last line is ":files",
 * ":directories" or
 * ":programs" if the shell shall offer these as well, or else ":none".
 */
void complete(const char *const *arguments, size_t count, FILE *stream);

/* The completion script for "bash", "zsh" or "fish"; NULL for other shells. */
const char *completion_script(const char *shell);
