/* SPDX-License-Identifier: Apache-2.0 */
#include "criu/inside/stop-signals.h"

#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "criu/inside/inside.h"
#include "criu/inside/undo-log.h"

/* Waits until the thread has stopped or ended, and leaves the report of that for CRIU. */
static int await_next_stop(pid_t thread)
{
    siginfo_t info;

    return waitid(P_PID, (id_t)thread, &info, WEXITED | WSTOPPED | WNOWAIT | __WALL);
}

static long continue_to_stop_signal(pid_t thread)
{
    uint64_t blocked, others;
    long r = syscall(SYS_ptrace, PTRACE_GETSIGMASK, thread, sizeof blocked, &blocked);

    if (r < 0)
        return r;
    others = blocked | ~(UINT64_C(1) << (SIGTSTP - 1)); /* SIGSTOP can't be blocked */
    undo_log_add_thread(thread);
    (void)syscall(SYS_ptrace, PTRACE_SETSIGMASK, thread, sizeof others, &others);
    r = syscall(SYS_ptrace, PTRACE_CONT, thread, 0, 0);
    /* CRIU's time limit interrupts the wait. Only a stopped thread can get its mask back. */
    while (r == 0 && await_next_stop(thread) < 0 &&
           syscall(SYS_ptrace, PTRACE_INTERRUPT, thread, 0, 0) == 0) {
    }
    (void)syscall(SYS_ptrace, PTRACE_SETSIGMASK, thread, sizeof blocked, &blocked);
    undo_log_remove_thread(thread);
    return r;
}

bool stop_signals_replace_request(long request, pid_t thread, long *ret)
{
    /* CRIU sets the options of a thread when it has stopped it. Otherwise, it lets a thread
     * continue only after it has changed its registers. */
    static pid_t just_stopped;

    if (request != PTRACE_CONT)
        just_stopped = request == PTRACE_SETOPTIONS ? thread : 0;
    if (request != PTRACE_CONT || thread != just_stopped || !getenv(INSIDE_SAVES_VARIABLE))
        return false;
    *ret = continue_to_stop_signal(thread);
    return true;
}
