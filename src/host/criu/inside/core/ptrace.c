/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ptrace(2), by which CRIU works in the processes that it saves and restores. This function runs
 * the parts of this library that have to act at the same moments: before and after certain
 * requests, and just before restored threads run.
 */
#include <dlfcn.h>
#include <errno.h>
#include <signal.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "host/criu/inside/confine/deferred-state.h"
#include "host/criu/inside/confine/injected.h"
#include "host/criu/inside/confine/sequences.h"
#include "host/criu/inside/core/hooks.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/guard/breakpoints.h"
#include "host/criu/inside/guard/undo-log.h"
#include "host/criu/inside/memory/amx.h"
#include "host/criu/inside/quirks/confinement.h"
#include "host/criu/inside/quirks/protection.h"
#include "host/criu/inside/quirks/stop-signals.h"

/* Restored threads leave CRIU's code by PTRACE_SYSCALL, and then CRIU detaches from one after the
 * other. */
static int finish_restored_threads(long request, pid_t thread)
{
    static pid_t *threads;
    static size_t count, capacity;
    int r = 0;

    if (request == PTRACE_SYSCALL) {
        for (size_t i = 0; i < count; i++) {
            if (threads[i] == thread)
                return 0;
        }
        if (count == capacity) {
            capacity = capacity ? 2 * capacity : 64;
            threads = realloc(threads, capacity * sizeof *threads);
            if (!threads)
                _exit(INSIDE_FAILED);
        }
        if (hook_fire(HOOK_THREADS))
            threads[count++] = thread;
    }
    /* All threads are finished before the first detach: from then on a process runs, and may change
     * memory that it shares with others. */
    if (request != PTRACE_DETACH || !hook_fire(HOOK_DETACH))
        return 0;
    for (size_t i = count; r == 0 && i-- > 0;) {
        r = deferred_state_restore(threads[i]);
        if (r == 0)
            r = amx_finish(threads[i]);
    }
    /* Seals and limits come last, because they forbid changes to the memory of the whole process.
     */
    for (size_t i = count; r == 0 && i-- > 0;)
        r = protection_finish(threads[i]);
    for (size_t i = count; r == 0 && i-- > 0;)
        r = confinement_finish(threads[i]);
    count = 0;
    return r;
}

/* A restored thread runs as soon as CRIU has detached from it, and may end other threads and
 * processes that are still traced. That is the program's own doing, but CRIU would kill the whole
 * tree for it. `number`: the errno of a PTRACE_DETACH, or 0. */
static bool has_ended_after_restore(int number)
{
    static bool some_run;

    some_run |= number == 0;
    return number == ESRCH && some_run && !getenv(INSIDE_SAVES_VARIABLE);
}

/*
 * The kernel sends SIGCHLD to CRIU at each stop of a thread that it traces. CRIU's own handler
 * notices by that when CRIU's code in a process has crashed. Without the handler the signal has no
 * effect on CRIU, but would wake the guard (host/criu/guard.h) each time, so none is sent.
 */
EXPORTED int sigaction(int number, const struct sigaction *action, struct sigaction *ret_old)
{
    typedef int function(int, const struct sigaction *, struct sigaction *);
    static function *next;
    struct sigaction quiet;

    if (!next)
        next = (function *)dlsym(RTLD_NEXT, "sigaction");
    if (number == SIGCHLD && action && action->sa_handler == SIG_DFL && undo_log_get()) {
        quiet = *action;
        quiet.sa_flags |= SA_NOCLDSTOP;
        action = &quiet;
    }
    return next(number, action, ret_old);
}

EXPORTED long ptrace(enum __ptrace_request request, ...)
{
    bool peeks =
        request == PTRACE_PEEKTEXT || request == PTRACE_PEEKDATA || request == PTRACE_PEEKUSER;
    long result = 0, word = 0;
    va_list list;
    pid_t thread;
    void *address, *data;
    int r;

    va_start(list, request);
    thread = va_arg(list, pid_t);
    address = va_arg(list, void *);
    data = va_arg(list, void *);
    va_end(list);
    r = finish_restored_threads(request, thread);
    if (r == 0)
        r = sequences_before_request(request, thread);
    if (r == 0)
        r = amx_before_request(request, thread);
    if (r == 0)
        r = injected_before_request(request, thread, address);
    if (r == 0)
        r = breakpoints_before_request(request, thread);
    undo_log_before_request(request, thread, address);
    if (r < 0)
        result = r;
    else if (!stop_signals_replace_request(request, thread, data, &result) &&
             !breakpoints_replace_request(request, thread, address, data, &result))
        result = syscall(SYS_ptrace, request, thread, address, peeks ? &word : data);
    if (result >= 0)
        undo_log_after_request(request, thread, address, data);
    if (r == 0 && result >= 0)
        r = amx_after_request(request, thread, address, data);
    if (r == 0 && result >= 0)
        r = confinement_after_request(request, thread, address);
    if (request == PTRACE_DETACH && has_ended_after_restore(r < 0 ? -r : result < 0 ? errno : 0))
        return 0;
    if (r < 0) {
        errno = -r;
        return -1;
    }
    if (!peeks || result < 0)
        return result;
    errno = 0; /* the word may be -1, which callers tell from an error by errno */
    return word;
}
