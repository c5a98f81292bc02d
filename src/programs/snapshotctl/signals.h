/* SPDX-License-Identifier: Apache-2.0 */
/* Passes the signals of an attached command to its workload. */
#pragma once

#include <signal.h>
#include <sys/signalfd.h>

/* Those that are passed. */
sigset_t signals_passed(void);

/* Does nothing if the workload has ended. */
void signal_pass(const char *state, const char *name, const struct signalfd_siginfo *information);
