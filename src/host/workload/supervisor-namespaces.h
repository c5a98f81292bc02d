/* SPDX-License-Identifier: Apache-2.0 */
/* Sets up the new namespaces of a supervisor before any process of the workload exists. */
#pragma once

#include "base/basic/error.h"
#include "host/workload/supervisor.h"

/* Returns the CLONE_NEW* flags for the plan. */
unsigned long supervisor_namespace_flags(const struct supervisor_plan *plan);

/* Mounts what the plan requests: /proc, /dev/shm, terminals, and a directory in /run with the root
 * process and the log. Also starts the loopback device. Runs in the supervisor, in its new
 * namespaces. Error: "namespace-setup". */
int supervisor_prepare_namespaces(const struct supervisor_plan *plan, struct error *error);
