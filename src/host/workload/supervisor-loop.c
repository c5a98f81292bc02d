/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/supervisor-loop.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"
#include "base/basic/text.h"
#include "host/reads/recorder.h"
#include "host/workload/path-claims.h"
#include "host/workload/private-view.h"
#include "host/workload/supervisor-message.h"

/* Exit statuses of processes that ended before the root process was known. */
struct ended {
    pid_t pid;
    int status;
};

/* How long CRIU may take to undo a restore, and after which part of that time it gets help. */
enum { ENDED_KEPT = 64, HELPER_TIMEOUT_MSEC = 10000, HELPER_STUCK_MSEC = 500 };

/* Each program of the machine causes events of files. A pause after reading them saves most of the
 * wake-ups, and is too short for the kernel's queue of 16384 events to fill. */
enum { FILE_EVENTS_PAUSE_MSEC = 10 };

static struct ended ended[ENDED_KEPT];
static unsigned ended_count;

static int decode_wait_status(int wait_status)
{
    return WIFEXITED(wait_status) ? WEXITSTATUS(wait_status) : 128 + WTERMSIG(wait_status);
}

static void kill_children(pid_t parent)
{
    CLEANUP(free_ptr)
    char *path = text_format("/proc/%d/task/%d/children", (int)parent, (int)parent);
    CLEANUP(free_ptr) char *children = NULL;
    char *rest = NULL;

    if (file_read(AT_FDCWD, path, 1 << 20, &children, NULL) < 0)
        return;
    for (char *word = strtok_r(children, " ", &rest); word; word = strtok_r(NULL, " ", &rest)) {
        int pid;

        if (text_to_int(word, &pid) == 0)
            (void)kill(pid, SIGKILL);
    }
}

_Noreturn void supervisor_end_all(struct supervisor_loop *loop)
{
    /* When process 1 of a pid namespace ends, the kernel kills all others in it. In host mode this
     * process is the reaper of orphans instead: killing its children makes their children its own,
     * until none is left. The kernel first closes our descriptors, which takes milliseconds, and
     * a server would accept clients meanwhile. */
    if (!loop->host_mode && getpid() == 1)
        (void)kill(-1, SIGKILL);
    while (loop->host_mode) {
        kill_children(getpid());
        if (waitpid(-1, NULL, 0) < 0 && errno == ECHILD)
            break;
    }
    _exit(0);
}

/* Copies output of the workload to the log. Returns false at its end. */
static bool relay_output(const struct supervisor_loop *loop, int *from)
{
    char piece[16384];
    ssize_t n = read(*from, piece, sizeof piece);

    if (n > 0)
        (void)file_write_all(loop->log, piece, (size_t)n);
    if (n > 0 || (n < 0 && (errno == EINTR || errno == EAGAIN)))
        return true;
    close_fd(from); /* no process has the other side open any more (a terminal then returns EIO) */
    return false;
}

static void relay_remaining_output(const struct supervisor_loop *loop, int *from)
{
    struct pollfd wait = {.fd = *from, .events = POLLIN};

    while (*from >= 0 && poll(&wait, 1, 0) > 0 && relay_output(loop, from)) {
    }
}

static void save_private_files(const struct supervisor_loop *loop)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;

    if (loop->view && private_view_save(loop->view, loop->directory, &error) < 0)
        (void)dprintf(loop->log, "stasis: Can't keep the private temporary files: %s\n",
                      error.message);
}

_Noreturn static void record_exit_status(struct supervisor_loop *loop, int wait_status)
{
    CLEANUP(free_ptr)
    char *text = text_format("{\"status\": %d}\n", decode_wait_status(wait_status));

    relay_remaining_output(loop, &loop->master);
    relay_remaining_output(loop, &loop->pipe);
    save_private_files(loop);
    recorder_stop(loop->recorder);
    (void)file_write_atomic(loop->directory, "exit.json", text, strlen(text));
    /* The next copy may be restored as soon as the lock of the name is free. */
    path_claims_release(loop->claims);
    _exit(decode_wait_status(wait_status));
}

static void reap_ended(struct supervisor_loop *loop)
{
    int status;
    pid_t pid;

    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        if (pid == loop->root) {
            loop->root_ended = true;
            loop->root_status = status;
        }
        if (pid == loop->helper) {
            loop->helper = 0;
            (void)ipc_send(loop->helper_socket, &status, sizeof status, NULL, 0);
            close_fd(&loop->helper_socket);
        }
        ended[ended_count++ % ENDED_KEPT] = (struct ended){.pid = pid, .status = status};
    }
    /* The workload includes all descendants of its root process. Orphans become our children, so
     * the workload has ended when we have none left. */
    if (pid < 0 && errno == ECHILD && loop->released && loop->root_ended)
        record_exit_status(loop, loop->root_status);
}

/* Reaps processes until CRIU has ended or the time is over. SIGCHLD is blocked in a supervisor, so
 * sigtimedwait(2) misses none. */
static void reap_until(struct supervisor_loop *loop, uint64_t deadline)
{
    sigset_t children;
    uint64_t now;

    (void)sigemptyset(&children);
    (void)sigaddset(&children, SIGCHLD);
    reap_ended(loop);
    while (loop->helper > 0 && (now = clock_now_usec()) < deadline) {
        const struct timespec left = clock_timespec(deadline - now);

        (void)sigtimedwait(&children, NULL, &left);
        reap_ended(loop);
    }
}

/* Waits for CRIU, which removes its temporary files when a restore is aborted. CRIU may wait for
 * other processes to end, so those are reaped meanwhile. It may also wait for a restored process
 * that is stuck, for example at a file lock, and then doesn't notice that its caller has gone. It
 * does notice the end of that process, and undoes the restore. */
static void wait_for_helper(struct supervisor_loop *loop)
{
    uint64_t begun = clock_now_usec();

    reap_until(loop, begun + (uint64_t)HELPER_STUCK_MSEC * 1000);
    if (loop->helper > 0)
        kill_children(loop->helper);
    reap_until(loop, begun + (uint64_t)HELPER_TIMEOUT_MSEC * 1000);
}

static void release_workload(struct supervisor_loop *loop, pid_t root)
{
    loop->root = root;
    /* CRIU has restored the workload and ends. A checkpoint that follows at once would take it for
     * a process of the workload. */
    reap_until(loop, clock_now_usec() + (uint64_t)HELPER_TIMEOUT_MSEC * 1000);
    loop->released = true;
    (void)supervisor_send_released(loop->socket);
    /* The root process may have ended before its id was known here. */
    for (unsigned i = 0; i < ENDED_KEPT; i++) {
        if (ended[i].pid == root) {
            loop->root_ended = true;
            loop->root_status = ended[i].status;
        }
    }
    reap_ended(loop);
}

/* Returns the signal of a key in this terminal, or 0. */
static int signal_of_key(int terminal, char key)
{
    struct termios settings;

    if (tcgetattr(terminal, &settings) < 0 || !(settings.c_lflag & ISIG) || key == _POSIX_VDISABLE)
        return 0;
    if (key == (char)settings.c_cc[VINTR])
        return SIGINT;
    return key == (char)settings.c_cc[VQUIT] ? SIGQUIT : 0;
}

/* The kernel sends the signals of keys such as Ctrl-C to the foreground group of the session that
 * the terminal controls. A restored job of a shell has its terminal without a session
 * (host/criu/images/terminals.h). Without these signals, the user could not end it. */
static void send_signal_of_key(const struct supervisor_loop *loop, char key)
{
    pid_t foreground = 0, group = loop->released ? getpgid(loop->root) : -1;
    int number = signal_of_key(loop->master, key);

    if (number != 0 && group > 0 && group != getpgrp() &&
        ioctl(loop->master, TIOCGPGRP, &foreground) == 0 && foreground == 0)
        (void)kill(-group, number);
}

/* Writes to the terminal what it takes without waiting. A workload that waits until somebody reads
 * its output reads no input. If the supervisor then waited for it, both would wait for ever. */
static void write_input(struct supervisor_loop *loop)
{
    while (loop->input_at < loop->input_length) {
        ssize_t n =
            write(loop->master, loop->input + loop->input_at, loop->input_length - loop->input_at);

        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0 && errno == EAGAIN)
            return;
        loop->input_at = n < 0 ? loop->input_length : loop->input_at + (size_t)n;
    }
    if (loop->input_length == 1)
        send_signal_of_key(loop, loop->input[0]);
    loop->input_at = loop->input_length = 0;
}

static void handle_message(struct supervisor_loop *loop)
{
    struct supervisor_message message;
    int r = supervisor_receive(loop->socket, &message);

    if (r <= 0) {
        /* The caller has ended during the start, possibly before it recorded the workload. Without
         * a record, `snapshotctl` would neither list nor stop it. */
        if (!loop->released) {
            wait_for_helper(loop);
            supervisor_end_all(loop);
        }
        close_fd(&loop->socket);
        return;
    }
    if (message.type == SUPERVISOR_RELEASE)
        release_workload(loop, message.root);
    else if (message.type == SUPERVISOR_SIZE && loop->master >= 0)
        (void)ioctl(loop->master, TIOCSWINSZ, &message.size);
    else if (message.type == SUPERVISOR_INPUT && loop->master >= 0) {
        memcpy(loop->input, message.input, message.length);
        loop->input_length = message.length;
        write_input(loop);
    }
}

_Noreturn void supervisor_run(struct supervisor_loop *loop)
{
    struct signalfd_siginfo information;
    sigset_t children;
    bool pausing = false;
    int signals;

    (void)sigemptyset(&children);
    (void)sigaddset(&children, SIGCHLD);
    signals = signalfd(-1, &children, SFD_CLOEXEC);
    if (signals < 0)
        supervisor_end_all(loop);
    reap_ended(loop);
    for (;;) {
        /* There is one buffer for input, so no message is read until that is empty. */
        const bool writing = loop->input_length > 0 && loop->master >= 0;
        struct pollfd waits[] = {
            {.fd = signals, .events = POLLIN},
            {.fd = writing ? -1 : loop->socket, .events = POLLIN},
            {.fd = loop->master, .events = (short)(POLLIN | (writing ? POLLOUT : 0))},
            {.fd = loop->pipe, .events = POLLIN},
            {.fd = pausing ? -1 : loop->files.events, .events = POLLIN},
            {.fd = loop->files.listener, .events = POLLIN},
            {.fd = loop->view ? loop->view->events : -1, .events = POLLIN},
            {.fd = loop->released ? loop->owner : -1, .events = POLLIN}};

        if (poll(waits, sizeof waits / sizeof waits[0], pausing ? FILE_EVENTS_PAUSE_MSEC : -1) < 0)
            continue;
        if (waits[7].revents)
            supervisor_end_all(loop);
        pausing = waits[4].revents != 0;
        if (pausing)
            own_files_watch_update(&loop->files);
        if (waits[5].revents)
            own_files_watch_answer(&loop->files, loop->claims);
        if (waits[6].revents)
            private_view_update(loop->view);
        if (waits[2].revents & POLLOUT)
            write_input(loop);
        if (waits[2].revents & ~POLLOUT)
            (void)relay_output(loop, &loop->master);
        if (waits[3].revents)
            (void)relay_output(loop, &loop->pipe);
        if (waits[0].revents) {
            (void)!read(signals, &information, sizeof information);
            reap_ended(loop);
        }
        if (waits[1].revents)
            handle_message(loop);
    }
}
