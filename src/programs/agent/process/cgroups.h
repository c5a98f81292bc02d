/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leaving the control groups of the agent's container: a runtime that stops a container ends every
 * process in them, and an operation must outlive the agent that began it.
 */
#pragma once

#include "base/basic/error.h"

/* Moves this process from the control groups of its container into groups named "stasis", at the
 * top of each mounted hierarchy. Does nothing outside of a container. "agent-escape" */
int cgroups_leave_container(struct error *error);
