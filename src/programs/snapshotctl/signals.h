/* SPDX-License-Identifier: Apache-2.0 */
/* Passes the signals of an attached command to its workload. */
#pragma once

#include <signal.h>
#include <stdbool.h>

/* A shell adds the number of the signal that has ended a program to this. */
enum { STATUS_OF_SIGNALS = 128 };

/* Those that are passed without --auto. */
sigset_t signals_passed(void);

/* The command has a process group of its own, which gets the signal with `to_group`. Does nothing
 * if the workload has ended. */
void signal_pass(const char *state, const char *name, int number, bool to_group);
