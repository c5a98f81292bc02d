/* SPDX-License-Identifier: Apache-2.0 */
/* Passes the signals of an attached command to its workload. */
#pragma once

#include <signal.h>
#include <stdbool.h>
#include <sys/signalfd.h>

/* A shell adds the number of the signal that has ended a program to this. */
enum { STATUS_OF_SIGNALS = 128 };

/* Those that are passed without --auto. */
sigset_t signals_passed(void);

/* The command has a process group of its own, which gets the signal with `to_group`. Does nothing
 * if the workload has ended. */
void signal_pass(const char *state, const char *name, int number, bool to_group);

/*
 * When a terminal is closed, the kernel sends SIGHUP only to the leader of its session, and to the
 * foreground job when that leader has ended. This process is the leader under `ssh -t HOST COMMAND`
 * or `tmux new COMMAND`. It outlives the command, so it has to take the second step itself.
 *
 * Returns whether a signal is that of the first step.
 */
bool signal_is_hangup_of_leader(const struct signalfd_siginfo *information);

/* The second step. `command` is the pid that the command had. */
void signal_hang_up_group(const char *state, const char *name, pid_t command);
