/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/foreground.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/proc/ending.h"
#include "base/proc/thread-id.h"
#include "host/workload/stop.h"
#include "programs/snapshotctl/signals.h"

enum { STATUS_OF_SIGNALS = 128, OWN_WAITS = 5, ORPHANS_SECONDS = 15 };

/* For the processes that remain after the command. It may have sent them SIGTERM itself, and some
 * programs skip their cleanup at the second. */
enum { TERMINATE_SECONDS = 1, KILL_SECONDS = 10 };

static int catch_foreground_signals(struct foreground *foreground)
{
    sigset_t caught = signals_passed();
    struct sigaction hangup;

    /* nohup(1) has asked for that. A blocked signal is received even if it is ignored. */
    if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler == SIG_IGN)
        (void)sigdelset(&caught, SIGHUP);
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
    owner->output = relay_open(&foreground->output);
    if (owner->output < 0)
        return owner->output;
    owner->errors = relay_open(&foreground->errors);
    return owner->errors < 0 ? owner->errors : 0;
}

int foreground_begin(struct foreground *foreground, const char *state, bool attached,
                     struct error *error)
{
    int r;

    *foreground = (struct foreground){.state = state,
                                      .attached = attached,
                                      .owner = {-1, -1, -1},
                                      .output = relay_new(STDOUT_FILENO),
                                      .errors = relay_new(STDERR_FILENO),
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

static void pass_to_workload(const struct foreground *foreground,
                             const struct signalfd_siginfo *information)
{
    if (foreground->attached && foreground->name && !foreground->ended)
        signal_pass(foreground->state, foreground->name, information);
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
    foreground->terminated = false;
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

/* A script dies of SIGTERM, and leaves the server that it has started. A caller that has asked for
 * the end decides itself how long that may take. */
static void end_leftovers(struct foreground *foreground)
{
    CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;
    const bool kills = foreground->terminated;

    set_leftover_timer(foreground, kills || foreground->ending ? 0 : KILL_SECONDS);
    foreground->terminated = true;
    if (foreground->ended ||
        workload_load_living(foreground->state, foreground->name, &workload, NULL) < 0)
        return;
    foreground_interrupt_child(foreground);
    workload_signal_all(&workload, kills ? SIGKILL : SIGTERM);
}

void foreground_follow(struct foreground *foreground, const char *name, pid_t supervisor)
{
    free(foreground->name);
    foreground->name = text_copy(name);
    foreground->supervisor = supervisor;
    foreground->ended = false;
    watch_command(foreground);
    reap_descendants(foreground);
    if (foreground->ending)
        pass_to_workload(foreground,
                         &(struct signalfd_siginfo){.ssi_signo = (uint32_t)foreground->ending});
}

static void receive_signal(struct foreground *foreground)
{
    struct signalfd_siginfo information;
    int number;

    if (read(foreground->signals, &information, sizeof information) != sizeof information)
        return;
    number = (int)information.ssi_signo;
    if (number == SIGCHLD) {
        reap_descendants(foreground);
        return;
    }
    (void)sigaddset(&foreground->received, number);
    if (number == SIGTERM || number == SIGINT || number == SIGHUP || number == SIGQUIT) {
        foreground_interrupt_child(foreground);
        foreground->ending = foreground->ending ? foreground->ending : number;
        foreground->stopped |= number != SIGHUP &&
                               (foreground->main == 0 ||
                                (foreground->command >= 0 && !process_is_ending(foreground->main)));
    }
    pass_to_workload(foreground, &information);
}

void foreground_wait(struct foreground *foreground, struct pollfd *others, size_t count,
                     int timeout_msec)
{
    struct pollfd waits[OWN_WAITS + FOREGROUND_OTHERS_MAXIMUM] = {
        {.fd = foreground->signals, .events = POLLIN},
        relay_wait(&foreground->output),
        relay_wait(&foreground->errors),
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
        relay_step(&foreground->output);
    if (waits[2].revents)
        relay_step(&foreground->errors);
    if (waits[3].revents) {
        close_fd(&foreground->command);
        set_leftover_timer(foreground, TERMINATE_SECONDS);
    }
    if (waits[4].revents)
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
    const int ending = foreground->ending;

    foreground->ending = 0;
    while (!foreground->ending &&
           !(relay_is_empty(&foreground->output) && relay_is_empty(&foreground->errors)))
        foreground_wait(foreground, NULL, 0, -1);
    foreground->ending = ending ? ending : foreground->ending;
}

int foreground_exit_status(const struct foreground *foreground)
{
    const int status =
        foreground->name ? foreground->status : STATUS_OF_SIGNALS + foreground->ending;
    const int number = status - STATUS_OF_SIGNALS;
    sigset_t one;

    /* systemd takes an end by SIGTERM for a clean one, but not the status 143. */
    if (number > 0 && number < NSIG && sigismember(&foreground->received, number) == 1) {
        (void)prctl(PR_SET_DUMPABLE, 0UL); /* SIGQUIT is not about this program */
        (void)signal(number, SIG_DFL);
        (void)sigemptyset(&one);
        (void)sigaddset(&one, number);
        (void)raise(number);
        (void)sigprocmask(SIG_UNBLOCK, &one, NULL);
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
    (void)close(foreground->output.from);
    (void)close(foreground->errors.from);
    (void)close(foreground->signals);
}

void foreground_done(struct foreground *foreground)
{
    static const struct timespec at_once;
    sigset_t of_writes;

    relay_done(&foreground->output);
    relay_done(&foreground->errors);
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
