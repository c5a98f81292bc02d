/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The place where CRIU injects code into a process. CRIU overwrites a few instructions at the
 * beginning of the first executable mapping, and lets the process run them with its seccomp filters
 * suspended. In a private mapping the write makes a copy of the page, which no other process can
 * change. In a shared mapping other processes could change the code that runs, so nothing may be
 * written there.
 */
#pragma once

#include <sys/types.h>

/* Called before each ptrace request of CRIU. Returns a negative errno when the request has to
 * fail. */
int injected_before_request(long request, pid_t thread, const void *address);
