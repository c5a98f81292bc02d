/* SPDX-License-Identifier: Apache-2.0 */
/* The key for the API of a workload: finds it, and keeps it out of answers and messages. */
#pragma once

#include "host/action/attempt.h"

/* Finds the key that the target describes. `*ret_key` is NULL if the workload has none; the caller
 * frees it. "hook-denied": it has one that can't be used. Also the errors of hook_step_run(). */
int hook_key_find(const struct hook_attempt *attempt, char **ret_key, struct error *error);

/* Replaces the key in `*text` by "***". JSON stays valid. Both `key` and `*text` may be NULL. */
void hook_key_hide(const char *key, char **text);
