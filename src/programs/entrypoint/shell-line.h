/* SPDX-License-Identifier: Apache-2.0 */
/* Makes the program that a shell command starts the first process of the container. */
#pragma once

/* What to give to `sh -c` for a command that a user has written. Some shells start the last program
 * as a child, and the first process of a container receives the signals, which a shell does not
 * pass on. So the shell replaces itself with the last program, where that is sure to mean the same.
 * The caller frees the result. */
char *shell_line(const char *text);
