/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/foreground.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/proc/ending.h"
#include "base/proc/process.h"
#include "base/proc/thread-id.h"
#include "host/workload/stop.h"
#include "programs/snapshotctl/auto/group-probe.h"
#include "programs/snapshotctl/signals.h"

enum { STATUS_OF_SIGNALS = 128, OWN_WAITS = 4, ORPHANS_SECONDS = 15 };
enum { LINES_MAXIMUM = 1 << 20, READER_MSEC = 3000 };

/* For the processes that remain after the command. It may have sent them SIGTERM itself, and some
 * programs skip their cleanup at the second. */
enum { TERMINATE_SECONDS = 1, KILL_SECONDS = 10 };

static int catch_foreground_signals(struct foreground *foreground)
{
    sigset_t caught = signals_passed();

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

static int open_owner(struct foreground *foreground)
{
    struct supervisor_owner *owner = &foreground->owner;

    owner->process = pidfd_of(getpid());
    if (owner->process < 0)
        return owner->process;
    foreground->timer = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC);
    if (foreground->timer < 0)
        return -errno;
    owner->files = outputs_of_self();
    owner->output = fd_duplicate(STDOUT_FILENO, STDERR_FILENO + 1);
    if (owner->output < 0)
        return owner->output;
    owner->errors = fd_duplicate(STDERR_FILENO, STDERR_FILENO + 1);
    return owner->errors < 0 ? owner->errors : 0;
}

int foreground_begin(struct foreground *foreground, const char *state, bool attached,
                     struct error *error)
{
    int r;

    *foreground = (struct foreground){.state = state,
                                      .attached = attached,
                                      .owner = {.process = -1, .output = -1, .errors = -1},
                                      .lines = BUFFER_INIT(LINES_MAXIMUM),
                                      .probe = -1,
                                      .defers = true,
                                      .interrupted = -1,
                                      .command = -1,
                                      .timer = -1};
    (void)sigprocmask(SIG_BLOCK, NULL, &foreground->former_mask);
    r = catch_foreground_signals(foreground);
    if (r == 0 && prctl(PR_SET_CHILD_SUBREAPER, 1UL) < 0)
        r = -errno;
    if (r == 0 && attached)
        r = open_owner(foreground);
    return r < 0 ? error_set(error, "system", r, "Can't prepare for the workload") : 0;
}

const struct supervisor_owner *foreground_owner(const struct foreground *foreground)
{
    return foreground->attached ? &foreground->owner : NULL;
}

/* Not before the supervisor is known, whose status would be lost. */
static void reap_descendants(struct foreground *foreground)
{
    int status;

    for (pid_t pid; foreground->name && (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
        if (pid != foreground->supervisor || foreground->ended)
            continue;
        foreground->ended = true;
        foreground->status =
            WIFEXITED(status) ? WEXITSTATUS(status) : STATUS_OF_SIGNALS + WTERMSIG(status);
    }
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

/* 0 stops it. */
static void set_leftover_timer(const struct foreground *foreground, time_t seconds)
{
    (void)timerfd_settime(foreground->timer, 0, &(struct itimerspec){.it_value.tv_sec = seconds},
                          NULL);
}

static void watch_command(struct foreground *foreground)
{
    CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;

    close_fd(&foreground->command);
    foreground->terminated = foreground->group_is_terminated = false;
    if (!foreground->attached ||
        workload_load_living(foreground->state, foreground->name, &workload, NULL) < 0)
        return;
    foreground->main = workload.main;
    foreground->command = workload.main > 0 ? pidfd_of(workload.main) : -1;
    set_leftover_timer(foreground, workload.main > 0 ? 0 : TERMINATE_SECONDS);
}

/* First, so that no workload is saved that has begun to end. Only once, because a second signal
 * would not let the child undo its work. */
void foreground_interrupt_child(struct foreground *foreground)
{
    if (foreground->interrupted >= 0)
        (void)syscall(SYS_pidfd_send_signal, foreground->interrupted, SIGTERM, NULL, 0);
    foreground->interrupted = -1;
}

/* A script dies of SIGTERM, and leaves the server that it has started. SIGKILL is repeated,
 * because a process may fork between the scan and the signal. */
static void end_leftovers(struct foreground *foreground)
{
    CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;
    const bool kills = foreground->terminated;

    set_leftover_timer(foreground, kills                      ? TERMINATE_SECONDS
                                   : foreground->caller_waits ? 0
                                                              : KILL_SECONDS);
    foreground->terminated = true;
    if (foreground->ended ||
        workload_load_living(foreground->state, foreground->name, &workload, NULL) < 0)
        return;
    foreground_interrupt_child(foreground);
    workload_signal_all(&workload, kills ? SIGKILL : SIGTERM,
                        !kills && foreground->group_is_terminated ? foreground->main : 0);
}

void foreground_follow(struct foreground *foreground, const char *name, pid_t supervisor)
{
    free(foreground->name);
    foreground->name = text_copy(name);
    foreground->supervisor = supervisor;
    foreground->ended = false;
    watch_command(foreground);
    reap_descendants(foreground);
    /* Not earlier, because foreground_await_orphans() waits for all children. */
    if (foreground->attached && foreground->probe < 0)
        foreground->probe = group_probe_start();
    if (foreground->ending)
        pass_to_workload(foreground, foreground->ending, false);
    foreground_defer_signals(foreground, false);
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

static void receive_signal(struct foreground *foreground)
{
    struct signalfd_siginfo information;
    bool to_group;
    int number;

    if (read(foreground->signals, &information, sizeof information) != sizeof information)
        return;
    number = (int)information.ssi_signo;
    if (number == SIGCHLD)
        reap_descendants(foreground);
    /* These are about a child or a write of this process. */
    if ((number == SIGCHLD && information.ssi_code > 0) ||
        (information.ssi_code == SI_USER && (pid_t)information.ssi_pid == getpid()))
        return;
    to_group = group_probe_take_signal(foreground->probe, number);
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

/* Returns whether standard error has taken a piece in time. */
static bool write_own_lines(struct foreground *foreground, int timeout_msec)
{
    struct buffer *lines = &foreground->lines;
    ssize_t written;

    if (lines->length == 0 || fd_wait(STDERR_FILENO, POLLOUT, timeout_msec) < 0)
        return false;
    /* A writable pipe takes as much without blocking. */
    written = write(STDERR_FILENO, lines->data, MIN(lines->length, (size_t)PIPE_BUF));
    if (written < 0 && errno == EAGAIN)
        return false;
    lines->length -= written < 0 ? lines->length : (size_t)written;
    if (lines->length > 0)
        memmove(lines->data, lines->data + written, lines->length);
    return true;
}

void foreground_print(struct foreground *foreground, const char *line)
{
    (void)buffer_printf(&foreground->lines, "%s\n", line);
    (void)write_own_lines(foreground, 0);
}

void foreground_wait(struct foreground *foreground, struct pollfd *others, size_t count,
                     int timeout_msec)
{
    struct pollfd waits[OWN_WAITS + FOREGROUND_OTHERS_MAXIMUM] = {
        {.fd = foreground->signals, .events = POLLIN},
        {.fd = foreground->lines.length > 0 ? STDERR_FILENO : -1, .events = POLLOUT},
        {.fd = foreground->command, .events = POLLIN},
        {.fd = foreground->timer, .events = POLLIN}};

    for (size_t i = 0; i < count; i++)
        waits[OWN_WAITS + i] = others[i];
    (void)poll(waits, OWN_WAITS + count, timeout_msec);
    for (size_t i = 0; i < count; i++)
        others[i] = waits[OWN_WAITS + i];
    if (waits[0].revents)
        receive_signal(foreground);
    if (waits[1].revents)
        (void)write_own_lines(foreground, 0);
    if (waits[2].revents) {
        close_fd(&foreground->command);
        set_leftover_timer(foreground, TERMINATE_SECONDS);
    }
    if (waits[3].revents)
        end_leftovers(foreground);
}

void foreground_await_orphans(struct foreground *foreground)
{
    const uint64_t begun = clock_now_usec();
    pid_t pid;

    while ((pid = waitpid(-1, NULL, WNOHANG)) >= 0 && !foreground->ending &&
           clock_seconds_since(begun) < ORPHANS_SECONDS) {
        if (pid == 0)
            foreground_wait(foreground, NULL, 0, 1000);
    }
}

void foreground_await_end(struct foreground *foreground)
{
    while (!foreground->ended)
        foreground_wait(foreground, NULL, 0, -1);
}

void foreground_flush(struct foreground *foreground)
{
    while (write_own_lines(foreground, READER_MSEC)) {
    }
}

int foreground_exit_status(const struct foreground *foreground)
{
    const int status =
        foreground->name ? foreground->status : STATUS_OF_SIGNALS + foreground->ending;
    const int number = status - STATUS_OF_SIGNALS;

    /* systemd takes an end by SIGTERM for a clean one, but not the status 143. */
    if (number > 0 && number < NSIG && sigismember(&foreground->received, number) == 1) {
        (void)prctl(PR_SET_DUMPABLE, 0UL); /* a core dump is not about this program */
        (void)signal(number, SIG_DFL);
        raise_unblocked(number);
    }
    return status;
}

void foreground_close_in_child(const struct foreground *foreground)
{
    const int null = open("/dev/null", O_RDWR | O_CLOEXEC);

    /* Our caller may wait for the end of these streams, and the child may outlive us. */
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
        (void)dup2(null, fd);
    (void)close(null);
    /* The restore has to hand these to the copy. */
    if (foreground->name) {
        (void)close(foreground->owner.output);
        (void)close(foreground->owner.errors);
    }
    (void)close(foreground->probe);
    (void)close(foreground->signals);
}

void foreground_done(struct foreground *foreground)
{
    static const struct timespec at_once;
    sigset_t of_writes;

    buffer_done(&foreground->lines);
    close_fd(&foreground->probe);
    close_fd(&foreground->owner.process);
    close_fd(&foreground->owner.output);
    close_fd(&foreground->owner.errors);
    close_fd(&foreground->signals);
    close_fd(&foreground->command);
    close_fd(&foreground->timer);
    free(STEAL_PTR(foreground->name));
    (void)prctl(PR_SET_CHILD_SUBREAPER, 0UL);
    while (waitpid(-1, NULL, WNOHANG) > 0) {
    }
    (void)sigemptyset(&of_writes);
    (void)sigaddset(&of_writes, SIGPIPE);
    (void)sigaddset(&of_writes, SIGXFSZ);
    while (sigtimedwait(&of_writes, NULL, &at_once) > 0) {
    }
    (void)sigprocmask(SIG_SETMASK, &foreground->former_mask, NULL);
}
