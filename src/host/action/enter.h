/* SPDX-License-Identifier: Apache-2.0 */
/* Lets the child of a step take on the view and the rights of a workload, for good. Afterwards
 * neither it nor a program that it executes can gain rights, and the workload can't trace it. */
#pragma once

#include "base/proc/namespaces.h"
#include "host/action/attempt.h"

enum { ENTER_ALL_NAMESPACES = (1 << NAMESPACE_KINDS) - 1 };

/* Enters the root, the working directory and the user namespace of the workload, and those in the
 * mask `namespaces` (1 << kind). Takes on its user, groups and capabilities. "hook-unsafe",
 * "process-gone", "process-unreadable" */
int workload_enter(const struct hook_attempt *attempt, unsigned namespaces, struct error *error);

/* Enters only its network namespace, and gives up all rights. For libraries, which would load their
 * configuration and modules from the workload's files if those were the root. The same errors. */
int workload_enter_network(const struct hook_attempt *attempt, struct error *error);
