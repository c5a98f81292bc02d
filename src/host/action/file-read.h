/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a text file of a workload, in its root and with its rights. action.h has the function for
 * other folders. */
#pragma once

#include "host/action/attempt.h"

/* As hook_target_read_file(), for the process of an attempt and until its deadline. `what` names
 * the file in messages. */
int hook_file_read(const struct hook_attempt *attempt, const char *path, const char *what,
                   char **ret_text, struct error *error);
