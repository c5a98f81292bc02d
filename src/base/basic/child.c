/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/child.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"

/* A child that needs longer than this to end may have been stopped (SIGSTOP, SIGTSTP). */
enum { CONTINUE_INTERVAL_MSEC = 1000 };

/* Signals that the process raises by a fault of its own. Sanitizers install handlers for them. */
static int is_fault_signal(int number)
{
    return number == SIGSEGV || number == SIGBUS || number == SIGFPE || number == SIGILL ||
           number == SIGABRT;
}

/* Handlers of the parent act on state of the parent, so the child must not run them. Handlers of
 * sanitizers stay: without them a fault in a child would go unreported. */
static void reset_signal_handlers(void)
{
    for (int number = 1; number < NSIG; number++) {
        struct sigaction action;

        if (!is_fault_signal(number) && sigaction(number, NULL, &action) == 0 &&
            action.sa_handler != SIG_DFL && action.sa_handler != SIG_IGN)
            (void)signal(number, SIG_DFL);
    }
}

/* `parent`: the process that started this child. */
_Noreturn static void run_child(unsigned flags, pid_t parent, child_function *function,
                                void *context)
{
    sigset_t none;
    int result;

    if (flags & CHILD_DIES_WITH_PARENT) {
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        /* If the parent ended before the call above, the kernel sends no signal. The child then has
         * another parent, and ends by itself. getppid() returns 0 for a parent outside of this pid
         * namespace, which is no sign that it has ended. */
        if (getppid() != parent && getppid() != 0)
            _exit(ECHILD);
    }
    if (flags & CHILD_OWN_SESSION)
        (void)setsid();
    reset_signal_handlers();
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    result = function(context);
    _exit((result < 0 ? -result : result) & 0xff);
}

pid_t child_start(unsigned flags, child_function *function, void *context)
{
    pid_t parent = getpid(), pid;
    sigset_t all, before;
    int number;

    /* A signal that arrives right after fork(2) would run a handler of the parent in the child. All
     * signals stay blocked until the child has removed these handlers. */
    (void)sigfillset(&all);
    (void)sigprocmask(SIG_SETMASK, &all, &before);
    pid = fork();
    number = errno;
    if (pid == 0)
        run_child(flags, parent, function, context);
    (void)sigprocmask(SIG_SETMASK, &before, NULL);
    return pid < 0 ? -number : pid;
}

int child_execute(const struct child_program *program)
{
    for (size_t i = 0; i < program->inherited_count; i++) {
        int r = fd_set_inherited(program->inherited[i], true);

        if (r < 0)
            return r;
    }
    if (program->output >= 0 && dup2(program->output, STDOUT_FILENO) < 0)
        return -errno;
    (void)execvp(program->arguments[0], program->arguments);
    return -errno;
}

int child_wait(pid_t pid, int timeout_msec, int *ret_status)
{
    int status;

    /* waitpid(2) has no time limit. A pidfd becomes readable when its process ends. */
    if (timeout_msec >= 0) {
        CLEANUP(close_fd) int process = (int)syscall(SYS_pidfd_open, pid, 0);
        int r = process < 0 ? -errno : fd_wait(process, POLLIN, timeout_msec);

        if (r < 0)
            return r == -ESRCH ? -ECHILD : r;
    }
    while (waitpid(pid, &status, 0) < 0) {
        if (errno != EINTR)
            return -errno;
    }
    if (ret_status)
        *ret_status = status;
    return 0;
}

void child_await_end(pid_t pid)
{
    CLEANUP(close_fd) int process = (int)syscall(SYS_pidfd_open, pid, 0);

    while (process >= 0 && fd_wait(process, POLLIN, CONTINUE_INTERVAL_MSEC) == -ETIMEDOUT)
        (void)kill(pid, SIGCONT);
}

int child_result(int status)
{
    return WIFEXITED(status) ? -WEXITSTATUS(status) : -ECHILD;
}

int child_run(unsigned flags, child_function *function, void *context)
{
    pid_t pid = child_start(flags, function, context);
    int status = 0, r = pid < 0 ? (int)pid : child_wait(pid, CHILD_WAIT_FOREVER, &status);

    return r < 0 ? r : child_result(status);
}

void child_kill(pid_t *pid)
{
    int saved = errno;

    if (*pid > 0) {
        (void)kill(*pid, SIGKILL);
        (void)child_wait(*pid, CHILD_WAIT_FOREVER, NULL);
    }
    *pid = -1;
    errno = saved;
}
