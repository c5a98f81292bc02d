/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the members of an action that has passed hook_action_check(). */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

/* Returns a member that is a time, in microseconds, or `otherwise` if the action lacks it. */
uint64_t action_time_usec(const json_t *action, const char *member, uint64_t otherwise);

/* Whether the list of statuses in this member has `status`, as a number or in a class. */
bool action_lists_status(const json_t *action, const char *member, int status);

/* Returns the method of an HTTP action. */
const char *action_method(const json_t *action);
