/* SPDX-License-Identifier: Apache-2.0 */
/* The three kinds of action. Each function makes one attempt, and has the errors of
 * hook_action_run(). An answer with any status is a success here. */
#pragma once

#include "host/action/address.h"
#include "host/action/attempt.h"
#include "host/action/connections.h"

int hook_request_send(const struct hook_attempt *attempt, const struct hook_address *address,
                      struct hook_connections *connections, struct hook_answer *ret_answer,
                      struct error *error);

int hook_command_run(struct hook_attempt *attempt, struct hook_answer *ret_answer,
                     struct error *error);

int hook_file_visit(struct hook_attempt *attempt, struct hook_answer *ret_answer,
                    struct error *error);
