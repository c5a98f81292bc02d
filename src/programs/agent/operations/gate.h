/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's side of the gate: the lock and the files that keep the startup probe of a container
 * failing (src/programs/entrypoint/gate.h). */
#pragma once

#include "programs/agent/operations/operation.h"

/* The kind of the container's own probe behind the gate, such as "http" or "none". NULL: its
 * startup probe is not the gate. */
const char *gate_probe_kind(const struct operation *operation);

/* Takes `operation->gate_lock`, and waits while a process of an earlier operation has it. The lock
 * also shows the entry point that an agent works for it. */
int gate_close(struct operation *operation, struct error *error);

/* Whether the control directory has this file. */
bool gate_has_sentinel(const struct operation *operation, const char *name);

/* The rest does nothing without the lock. A failure is a note in the result. */

/* Keeps the gate closed also if all processes of the operation are killed. */
void gate_mark_unfit(struct operation *operation);

/* Lets the probe wait for gate_release(), until gate_mark_unfit(). */
void gate_mark_waking(const struct operation *operation);

/* Opens the gate, although the operation continues. */
void gate_release(struct operation *operation);
