/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/foreground.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/proc/thread-id.h"
#include "host/workload/stop.h"
#include "programs/snapshotctl/auto/foreground-signals.h"
#include "programs/snapshotctl/signals.h"

enum { OWN_WAITS = 4, ORPHANS_SECONDS = 15 };
enum { LINES_MAXIMUM = 1 << 20, READER_MSEC = 3000 };

/* For the processes that remain after the command. It may have sent them SIGTERM itself, and some
 * programs skip their cleanup at the second. */
enum { TERMINATE_SECONDS = 1, KILL_SECONDS = 10 };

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
                                      .probe.socket = -1,
                                      .defers = true,
                                      .interrupted = -1,
                                      .command = -1,
                                      .timer = -1};
    r = foreground_catch_signals(foreground);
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

static void handle_end_of_command(struct foreground *foreground)
{
    close_fd(&foreground->command);
    set_leftover_timer(foreground, TERMINATE_SECONDS);
    if (!foreground->hung_up)
        return;
    /* A save must not catch the signal, or each copy would get it. */
    foreground_interrupt_child(foreground);
    signal_hang_up_group(foreground->state, foreground->name, foreground->main);
}

/* A script dies of SIGTERM, and leaves the server that it has started. SIGKILL is repeated,
 * because a process may fork between the scan and the signal. */
static void end_leftovers(struct foreground *foreground)
{
    CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;
    const bool kills = foreground->terminated;
    const time_t grace_seconds = foreground->caller_waits ? 0 : KILL_SECONDS;

    set_leftover_timer(foreground, kills ? TERMINATE_SECONDS : grace_seconds);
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
    foreground_begin_passing(foreground);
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
    if (waits[0].revents && foreground_receive_signal(foreground) == SIGCHLD)
        reap_descendants(foreground);
    if (waits[1].revents)
        (void)write_own_lines(foreground, 0);
    if (waits[2].revents)
        handle_end_of_command(foreground);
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
    (void)close(foreground->probe.socket);
    (void)close(foreground->signals);
}

void foreground_done(struct foreground *foreground)
{
    buffer_done(&foreground->lines);
    close_fd(&foreground->owner.process);
    close_fd(&foreground->owner.output);
    close_fd(&foreground->owner.errors);
    close_fd(&foreground->command);
    close_fd(&foreground->timer);
    free(STEAL_PTR(foreground->name));
    (void)prctl(PR_SET_CHILD_SUBREAPER, 0UL);
    while (waitpid(-1, NULL, WNOHANG) > 0) {
    }
    foreground_release_signals(foreground);
}
