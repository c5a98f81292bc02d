/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/quirks/stop-signals.h"

#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/guard/undo-log.h"

/* Waits until the thread has stopped or ended, and leaves the report of that for CRIU. */
static int await_next_stop(pid_t thread)
{
    siginfo_t info;

    return waitid(P_PID, (id_t)thread, &info, WEXITED | WSTOPPED | WNOWAIT | __WALL);
}

/* `was_continued`: a SIGCONT has removed the signal that CRIU waits for. The thread must not run
 * the program then. */
static long continue_to_stop_signal(pid_t thread, bool was_continued)
{
    uint64_t blocked, others;
    long r = syscall(SYS_ptrace, PTRACE_GETSIGMASK, thread, sizeof blocked, &blocked);

    if (r < 0)
        return r;
    others = blocked | ~(UINT64_C(1) << (SIGTSTP - 1)); /* SIGSTOP can't be blocked */
    undo_log_add_thread(thread);
    (void)syscall(SYS_ptrace, PTRACE_SETSIGMASK, thread, sizeof others, &others);
    if (was_continued)
        (void)syscall(SYS_ptrace, PTRACE_INTERRUPT, thread, 0, 0);
    r = syscall(SYS_ptrace, PTRACE_CONT, thread, 0, 0);
    /* CRIU's time limit interrupts the wait. Only a stopped thread can get its mask back. */
    while (r == 0 && await_next_stop(thread) < 0 &&
           syscall(SYS_ptrace, PTRACE_INTERRUPT, thread, 0, 0) == 0) {
    }
    (void)syscall(SYS_ptrace, PTRACE_SETSIGMASK, thread, sizeof blocked, &blocked);
    undo_log_remove_thread(thread);
    return r;
}

/* Returns whether the thread has stopped for its tracer, and not for a signal. */
static bool is_only_trapped(pid_t thread, siginfo_t *reason)
{
    return syscall(SYS_ptrace, PTRACE_GETSIGINFO, thread, 0, reason) == 0 &&
           reason->si_signo == SIGTRAP;
}

bool stop_signals_replace_request(long request, pid_t thread, void *data, long *ret)
{
    /* CRIU sets the options of a thread when it has stopped it. Otherwise, it lets a thread
     * continue only after it has changed its registers. */
    static pid_t just_stopped;
    static bool was_continued;
    siginfo_t reason;

    if (request == PTRACE_CONT && thread == just_stopped && getenv(INSIDE_SAVES_VARIABLE)) {
        *ret = continue_to_stop_signal(thread, was_continued);
        was_continued = is_only_trapped(thread, &reason);
        return true;
    }
    /* CRIU asks which signal has stopped the process, and a restore sends that one. SIGTRAP would
     * kill it. */
    if (request == PTRACE_GETSIGINFO && thread == just_stopped && was_continued &&
        is_only_trapped(thread, data)) {
        ((siginfo_t *)data)->si_signo = SIGSTOP;
        *ret = 0;
        return true;
    }
    just_stopped = request == PTRACE_SETOPTIONS ? thread : 0;
    was_continued = false;
    return false;
}
