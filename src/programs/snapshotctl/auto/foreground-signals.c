/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/foreground-signals.h"

#include <errno.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/proc/ending.h"
#include "base/proc/process.h"
#include "programs/snapshotctl/signals.h"

int foreground_catch_signals(struct foreground *foreground)
{
    sigset_t caught = signals_passed();

    (void)sigprocmask(SIG_BLOCK, NULL, &foreground->former_mask);
    if (foreground->attached)
        (void)sigfillset(&caught);
    (void)signal(SIGCHLD, SIG_DFL);
    (void)sigaddset(&caught, SIGCHLD);
    foreground->signals = signalfd(-1, &caught, SFD_CLOEXEC | SFD_NONBLOCK);
    /* These two only make a write fail. */
    (void)sigaddset(&caught, SIGPIPE);
    (void)sigaddset(&caught, SIGXFSZ);
    return foreground->signals < 0 || sigprocmask(SIG_BLOCK, &caught, NULL) < 0 ? -errno : 0;
}

static void pass_to_workload(struct foreground *foreground, int number, bool to_group)
{
    if (!foreground->attached || !foreground->name || foreground->ended)
        return;
    signal_pass(foreground->state, foreground->name, number, to_group);
    foreground->group_is_terminated |= to_group && number == SIGTERM;
}

void foreground_defer_signals(struct foreground *foreground, bool defers)
{
    foreground->defers = defers || !foreground->name;
    for (int number = 1; !foreground->defers && number < NSIG; number++) {
        if (sigismember(&foreground->deferred, number) == 1)
            pass_to_workload(foreground, number,
                             sigismember(&foreground->deferred_for_group, number) == 1);
        (void)sigdelset(&foreground->deferred, number);
        (void)sigdelset(&foreground->deferred_for_group, number);
    }
}

void foreground_begin_passing(struct foreground *foreground)
{
    /* Not earlier, because foreground_await_orphans() waits for all children. */
    if (foreground->attached && foreground->probe.socket < 0)
        foreground->probe = group_probe_start();
    if (foreground->ending)
        pass_to_workload(foreground, foreground->ending, false);
    foreground_defer_signals(foreground, false);
}

/* First, so that no workload is saved that has begun to end. Only once, because a second signal
 * would not let the child undo its work. */
void foreground_interrupt_child(struct foreground *foreground)
{
    if (foreground->interrupted >= 0)
        (void)syscall(SYS_pidfd_send_signal, foreground->interrupted, SIGTERM, NULL, 0);
    foreground->interrupted = -1;
}

/* A blocked signal is received even if it is ignored, as nohup(1) asks for. */
static bool asks_for_end(const struct foreground *foreground, int number)
{
    struct sigaction action;

    return (number == SIGTERM || number == SIGINT || number == SIGQUIT ||
            (number == SIGHUP && !foreground->attached)) &&
           sigaction(number, NULL, &action) == 0 && action.sa_handler != SIG_IGN;
}

static void note_request_to_end(struct foreground *foreground, int number)
{
    foreground_interrupt_child(foreground);
    foreground->ending = foreground->ending ? foreground->ending : number;
    foreground->caller_waits |= number == SIGTERM || number == SIGINT;
    foreground->stopped |=
        foreground->main == 0 || (foreground->command >= 0 && !process_is_ending(foreground->main));
}

/* Lets a signal have its effect on this process. */
static void raise_unblocked(int number)
{
    sigset_t one;

    (void)sigemptyset(&one);
    (void)sigaddset(&one, number);
    (void)raise(number);
    (void)sigprocmask(SIG_UNBLOCK, &one, NULL);
    (void)sigprocmask(SIG_BLOCK, &one, NULL);
}

static bool is_stop_of_job(const struct foreground *foreground, int number)
{
    CLEANUP(process_done) struct process command = PROCESS_INIT;

    return (number == SIGTSTP || number == SIGTTIN || number == SIGTTOU) &&
           (process_read(foreground->main, &command, NULL) < 0 ||
            !(command.handled >> (number - 1) & 1));
}

/* The kernel discards Ctrl-Z for the command, which has a session of its own. A start that may be
 * saved goes on, or its copies would be stopped, too. */
static void stop_job(struct foreground *foreground, int number, bool to_group)
{
    const bool stops_command = foreground->interrupted < 0;
    sigset_t pending;

    if (stops_command)
        pass_to_workload(foreground, SIGSTOP, to_group);
    raise_unblocked(number);
    /* A SIGCONT that has ended the stop of this process is passed by itself. */
    if (stops_command && sigpending(&pending) == 0 && sigismember(&pending, SIGCONT) == 0)
        pass_to_workload(foreground, SIGCONT, to_group);
}

static void handle_received_signal(struct foreground *foreground, int number)
{
    const bool to_group = group_probe_take_signal(&foreground->probe, number);

    if (is_stop_of_job(foreground, number)) {
        stop_job(foreground, number, to_group);
        return;
    }
    (void)sigaddset(&foreground->received, number);
    if (asks_for_end(foreground, number)) {
        note_request_to_end(foreground, number);
    } else if (foreground->defers) {
        (void)sigaddset(&foreground->deferred, number);
        if (to_group)
            (void)sigaddset(&foreground->deferred_for_group, number);
        return;
    }
    pass_to_workload(foreground, number, to_group);
}

int foreground_receive_signal(struct foreground *foreground)
{
    struct signalfd_siginfo information;
    bool is_about_child, is_about_write;

    if (read(foreground->signals, &information, sizeof information) != sizeof information)
        return 0;
    is_about_child = information.ssi_signo == SIGCHLD && information.ssi_code > 0;
    is_about_write = information.ssi_code == SI_USER && (pid_t)information.ssi_pid == getpid();
    foreground->hung_up |= signal_is_hangup_of_leader(&information);
    if (!is_about_child && !is_about_write)
        handle_received_signal(foreground, (int)information.ssi_signo);
    return (int)information.ssi_signo;
}

int foreground_exit_status(struct foreground *foreground)
{
    const int status =
        foreground->name ? foreground->status : STATUS_OF_SIGNALS + foreground->ending;
    const int number = status - STATUS_OF_SIGNALS;

    group_probe_stop(&foreground->probe);
    /* systemd takes an end by SIGTERM for a clean one, but not the status 143. */
    if (number > 0 && number < NSIG && sigismember(&foreground->received, number) == 1) {
        (void)prctl(PR_SET_DUMPABLE, 0UL); /* a core dump is not about this program */
        (void)signal(number, SIG_DFL);
        raise_unblocked(number);
    }
    return status;
}

void foreground_release_signals(struct foreground *foreground)
{
    static const struct timespec at_once;
    sigset_t of_writes;

    group_probe_stop(&foreground->probe);
    close_fd(&foreground->signals);
    (void)sigemptyset(&of_writes);
    (void)sigaddset(&of_writes, SIGPIPE);
    (void)sigaddset(&of_writes, SIGXFSZ);
    while (sigtimedwait(&of_writes, NULL, &at_once) > 0) {
    }
    (void)sigprocmask(SIG_SETMASK, &foreground->former_mask, NULL);
}
