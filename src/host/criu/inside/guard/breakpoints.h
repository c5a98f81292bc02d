/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves processes from the breakpoints in CRIU's code.
 *
 * CRIU's code in a process ends in a breakpoint, which stops the thread by SIGTRAP. If CRIU is
 * killed before it has seen that stop, the kernel delivers the signal, and the process ends. It
 * also ends when the thread reaches the breakpoint later. Moreover, the kernel resets the action of
 * a process that ignores SIGTRAP. So here:
 *
 * - A main thread that makes a system call for CRIU stops behind the call, where ptrace(2) sends no
 *   signal. For CRIU, it has then reached the breakpoint.
 * - On the way back to the program it stops at each system call, and not at a breakpoint.
 * - Other threads run longer. They keep the breakpoint, and the process gets an action for SIGTRAP
 *   meanwhile, so that the signal does not end it. The guard (host/criu/guard.c) stops the thread
 * before it runs that action.
 */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

/* Called before each ptrace request of CRIU. Returns a negative errno when the request has to
 * fail. */
int breakpoints_before_request(long request, pid_t thread);

/* Makes a request of CRIU in another way. Returns false if it has to be made as it is. `ret`: what
 * ptrace(2) returns. */
bool breakpoints_replace_request(long request, pid_t thread, const void *address, void *data,
                                 long *ret);
