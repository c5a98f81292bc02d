/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/basic/error.h"
#include "host/records/workloads.h"

/* Sends SIGTERM to the main process of a workload, or to all others if that has ended, and kills
 * all its processes after `timeout_msec`. Returns once all have ended. Errors:
 * "workload-unkillable", and those of workload_load_living(). */
int workload_stop(const char *state, const char *name, unsigned timeout_msec, struct error *error);

/* Waits up to ten seconds for each workload whose supervisor is exiting, and so kills it. */
void workloads_await_ending(const char *state);

/* Sends a signal to all processes of a running workload except the supervisor and the root
 * process, which end after the others, with the status of the command. `spared_group`: a process
 * group that does not get it either, or 0. */
void workload_signal_all(const struct workload *workload, int number, pid_t spared_group);

/* Sends a signal to a process group if the workload has a member of it. After the end of the
 * leader, nothing else shows that the number has not been reused. */
void workload_signal_group(const struct workload *workload, int number, pid_t group);
