/* SPDX-License-Identifier: Apache-2.0 */
/* The capabilities that checkpoints and restores need (docs/reference/security.md). */
#pragma once

/* Returns the names of the missing capabilities, separated by blanks; "" if none is missing.
 * `status`: the text of a proc_pid_status(5). The caller frees the names. */
char *privileges_missing(const char *status);
