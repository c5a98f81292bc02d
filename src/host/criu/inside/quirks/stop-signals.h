/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Processes that were stopped by a signal before CRIU saves them.
 *
 * A second SIGSTOP stays pending in such a process, and a checkpoint that leaves it there sends
 * one, too. CRIU gets rid of it by letting the thread take one signal, which it discards
 * (skip_sigstop() in compel/src/lib/infect.c). But the kernel delivers lower numbers first. So the
 * process would lose a SIGCHLD or SIGUSR1, and the SIGSTOP would hit CRIU's code. Here all other
 * signals are blocked for that moment.
 *
 * Last seen to be needed with CRIU 4.2.1.
 */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

/* Has to see every request of ptrace(2). Makes it and returns true if it concerns such a
 * process. `ret`: what ptrace(2) returns. */
bool stop_signals_replace_request(long request, pid_t thread, void *data, long *ret);
