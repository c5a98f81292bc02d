/* SPDX-License-Identifier: Apache-2.0 */
/* Lets one thread of a stopped task run: the restore thread, to which the CUDA driver sends its
 * requests. Only the tracer may call ptrace(2), so these functions have to be called in CRIU's own
 * thread. */
#pragma once

#include <stdint.h>
#include <sys/types.h>

struct resumed_thread {
    pid_t tid;        /* 0: the thread is not traced, and runs anyway */
    uint64_t mask;    /* its signal mask, to be restored */
    unsigned blocked; /* how often in succession thread_keep_running() has found it blocked */
};

/* Blocks all signals of a thread but SIGTRAP and lets it run, with its own seccomp filters. Returns
 * 0 or a negative errno; for a thread that is not traced 0, with tid 0. */
int thread_resume(pid_t tid, struct resumed_thread *ret_thread);

/* Continues the thread after stops. Call it now and then while the thread has to run. -ESRCH when
 * it has ended, -EDEADLK when it waits for a lock that a stopped thread of its process has. */
int thread_keep_running(struct resumed_thread *thread);

/* Stops the thread and restores its signal mask. Returns 0 or a negative errno. */
int thread_stop(const struct resumed_thread *thread);
