/* SPDX-License-Identifier: Apache-2.0 */
/* The variables that are no part of the id of a command. A copy keeps the values of its source. */
#pragma once

#include "base/basic/reporter.h"
#include "programs/snapshotctl/auto/request.h"

bool auto_variable_is_exempt(const struct auto_request *request, const char *name);

/* Notes the store's keys that have other values in a copy than in this start. `root`: the first
 * process of the copy. */
void auto_variables_note_former_keys(const struct auto_request *request, pid_t root,
                                     struct reporter *reporter);

/* Notes the store's keys that the user of --user inherits. */
void auto_variables_note_shared_keys(const struct auto_request *request, struct reporter *reporter);
