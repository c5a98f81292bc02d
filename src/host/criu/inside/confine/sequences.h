/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restartable sequences (rseq(2)) of the threads that CRIU saves. A thread can declare that the
 * addresses at which CRIU will run its code belong to such a sequence. The kernel then continues in
 * the thread's own abort handler, with its seccomp filters suspended (CVE-2026-18107). CRIU ends
 * the sequence beforehand from 4.2.1 on. This does the same for earlier versions, and leaves later
 * ones nothing to do.
 */
#pragma once

#include <sys/types.h>

/* Called before each ptrace request of CRIU. Returns a negative errno when the request has to
 * fail. */
int sequences_before_request(long request, pid_t thread);
