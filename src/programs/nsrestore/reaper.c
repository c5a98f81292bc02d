/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/nsrestore/reaper.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"
#include "programs/nsrestore/target.h"

enum { RELEASE = '.', FIRST_FREE_FD = 300, CRIU_END_MSEC = 10000 };

/* Descriptors of the reaper. All others are closed. */
enum { LINE = 3, SIGNALS, CHILDREN, CARRIER, FIRST_OTHER };

/* Reaps CRIU if it has ended, and returns whether it has failed. */
static bool reap_criu(pid_t *criu)
{
    struct signalfd_siginfo information;
    int status = 0;

    (void)!read(SIGNALS, &information, sizeof information);
    /* Other children are not reaped: if the first restored process has ended already, the target
     * needs its exit status. */
    if (*criu <= 0 || waitpid(*criu, &status, WNOHANG) != *criu)
        return false;
    *criu = 0;
    (void)ipc_send(CARRIER, &status, sizeof status, NULL, 0); /* see criu_start_here() */
    return status != 0;
}

/* Returns true after reaper_release(), and false if all processes from CRIU must be killed. */
static bool wait_for_release(pid_t *criu)
{
    struct pollfd waits[] = {{.fd = LINE, .events = POLLIN}, {.fd = SIGNALS, .events = POLLIN}};

    for (;;) {
        if (poll(waits, 2, -1) < 0 && errno != EINTR)
            return false;
        if (waits[0].revents) {
            char byte = 0;

            return read(LINE, &byte, 1) == 1 && byte == RELEASE;
        }
        if (waits[1].revents && reap_criu(criu))
            return false;
    }
}

/* When a process is killed, this process inherits its children, because it is a subreaper. If the
 * process is the first one of a pid namespace, the kernel kills the whole namespace. So repeated
 * calls reach all descendants. */
static void kill_children(void)
{
    char text[4096];
    ssize_t length = pread(CHILDREN, text, sizeof text - 1, 0);
    char *cursor = text;

    text[length > 0 ? length : 0] = 0;
    for (;;) {
        char *end = cursor;
        long pid = strtol(cursor, &end, 10);

        if (end == cursor || pid <= 1)
            break;
        (void)kill((pid_t)pid, SIGKILL);
        cursor = end;
    }
}

static void end_all(pid_t criu)
{
    pid_t pid;

    if (criu > 0)
        (void)kill(criu, SIGKILL);
    /* Each killed process may leave its children to this one. So this goes on until there are no
     * children. */
    for (;;) {
        kill_children();
        pid = waitpid(-1, NULL, 0);
        if (pid < 0 && errno != EINTR)
            break;
    }
}

/* Opens the list of this process's children. Uses a new /proc, because the target could have
 * mounted something else on its own one. A container that restores into itself can trust its /proc,
 * and may have no right to mount another one. */
static int open_children(void)
{
    CLEANUP(close_fd) int proc = proc_make(NULL);

    return proc < 0 ? open("/proc/thread-self/children", O_RDONLY | O_NONBLOCK | O_CLOEXEC)
                    : openat(proc, "thread-self/children", O_RDONLY | O_CLOEXEC);
}

struct reaper_start {
    const struct criu_launch *launch;
    int carrier, line;
};

static int run_reaper(void *context)
{
    const struct reaper_start *start = context;
    sigset_t child;
    int line, signals, children, carrier;
    pid_t criu;

    (void)prctl(PR_SET_NAME, "stasis-reaper");
    /* Orphans of CRIU become children of this process, and not of the first process of the
     * target. */
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    /* SIGCHLD is read from a descriptor, so that poll(2) can wait for it and for the pipe at the
     * same time. */
    (void)sigemptyset(&child);
    (void)sigaddset(&child, SIGCHLD);
    (void)sigprocmask(SIG_BLOCK, &child, NULL);
    signals = signalfd(-1, &child, SFD_CLOEXEC);
    children = open_children();
    if (signals < 0 || criu_start_here(start->launch, start->carrier, &criu, NULL) < 0)
        return 127;
    /* Close all other descriptors. Otherwise this process would keep sockets open, and their other
     * ends would not notice when CRIU or nsrestore ends. The four that stay are first moved out of
     * the way, because their current numbers may overlap with the new ones. */
    line = fd_duplicate(start->line, FIRST_FREE_FD);
    signals = fd_duplicate(signals, FIRST_FREE_FD);
    children = fd_duplicate(children, FIRST_FREE_FD);
    carrier = fd_duplicate(start->carrier, FIRST_FREE_FD);
    (void)dup3(line, LINE, O_CLOEXEC);
    (void)dup3(signals, SIGNALS, O_CLOEXEC);
    (void)dup3(children, CHILDREN, O_CLOEXEC);
    (void)dup3(carrier, CARRIER, O_CLOEXEC);
    (void)close_range(FIRST_OTHER, ~0U, 0);
    if (!wait_for_release(&criu))
        end_all(criu);
    else if (criu > 0)
        /* CRIU reports success shortly before it ends, so reap it. The first process of the target
         * reaps the restored processes. */
        (void)child_wait(criu, CRIU_END_MSEC, NULL);
    return 0;
}

int reaper_start(const struct criu_launch *launch, int carrier, struct reaper *ret_reaper,
                 struct error *error)
{
    struct reaper_start start = {.launch = launch, .carrier = carrier};
    int pair[2];
    pid_t pid;

    if (pipe2(pair, O_CLOEXEC) < 0)
        return error_set(error, "system", errno, "Could not create a pipe");
    start.line = pair[0];
    pid = child_start(0, run_reaper, &start);
    (void)close(pair[0]);
    if (pid < 0) {
        (void)close(pair[1]);
        return error_set(error, "criu-start", pid, "Could not start a process for CRIU");
    }
    *ret_reaper = (struct reaper){.pid = pid, .line = pair[1]};
    return 0;
}

void reaper_release(struct reaper *reaper)
{
    char byte = RELEASE;

    if (reaper->line >= 0)
        (void)!write(reaper->line, &byte, 1);
    reaper_finish(reaper);
}

void reaper_finish(struct reaper *reaper)
{
    close_fd(&reaper->line);
    if (reaper->pid > 0)
        (void)child_wait(reaper->pid, CHILD_WAIT_FOREVER, NULL);
    *reaper = REAPER_INIT;
}
