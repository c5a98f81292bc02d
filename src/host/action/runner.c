/* SPDX-License-Identifier: Apache-2.0 */
/*
 * hook-runner ATTRIBUTE LABEL COMMAND…: runs the command of a hook. It starts in the namespaces of
 * the workload and with its rights, so it is static. If ATTRIBUTE is not empty, it is a file in
 * /proc that takes the security LABEL for the command.
 *
 * A fork of Stasis must not execute the command itself. The workload could make that command
 * /proc/self/exe, and then write to the program of the host. This one runs from sealed memory, and
 * has none of the memory of its parent.
 *
 * The first process stays outside the workload's pid namespace. Its child, the reaper, is inside,
 * because the kernel gives orphans only to a process of their own namespace. So all processes of
 * the command remain descendants of the reaper, and none becomes a child of the workload.
 */
#include "host/action/runner.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

static int send_runner_report(enum runner_event event, int value)
{
    const struct runner_report report = {event, value};

    (void)!write(RUNNER_REPORT_FD, &report, sizeof report);
    return 1;
}

/* Children inherit the setting, and the kernel applies it when one of them executes a program. */
static int request_label(const char *attribute, const char *label)
{
    int fd = openat(RUNNER_PROC_FD, attribute, O_WRONLY | O_CLOEXEC);

    if (fd < 0 || write(fd, label, strlen(label)) < 0)
        return -1;
    (void)close(fd);
    return close(RUNNER_PROC_FD);
}

static int execute_hook_command(char **command)
{
    sigset_t none;

    for (char **variable = environ; *variable; variable++)
        *variable += strlen(RUNNER_VARIABLE_PREFIX);
    for (int number = 1; number < NSIG; number++)
        (void)signal(number, SIG_DFL);
    (void)setsid();
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    (void)execvp(command[0], command);
    return send_runner_report(RUNNER_NOT_STARTED, errno);
}

/* Returns when no child is left. The process that reads the reports ends them; if that is killed,
 * this ends at least the process group of the command. */
static int reap_hook_processes(pid_t command, int signals)
{
    struct pollfd events[] = {{.fd = signals, .events = POLLIN}, {.fd = RUNNER_REPORT_FD}};

    for (;;) {
        struct signalfd_siginfo ignored;
        int status = 0;
        pid_t pid = waitpid(-1, &status, WNOHANG | __WALL);

        if (pid < 0)
            return 0;
        if (pid == command)
            (void)send_runner_report(RUNNER_ENDED, status);
        if (pid > 0 || poll(events, 2, -1) <= 0)
            continue;
        if (events[0].revents)
            (void)!read(signals, &ignored, sizeof ignored);
        if (events[1].revents) {
            (void)kill(-command, SIGKILL);
            events[1].fd = -1;
        }
    }
}

static int run_reaper(char **command, const sigset_t *blocked)
{
    int signals = signalfd(-1, blocked, SFD_CLOEXEC);
    pid_t pid = signals < 0 || prctl(PR_SET_CHILD_SUBREAPER, 1UL) < 0 ? -1 : fork();

    if (pid < 0)
        return send_runner_report(RUNNER_NOT_STARTED, errno);
    return pid == 0 ? execute_hook_command(command) : reap_hook_processes(pid, signals);
}

int main(int argc, char **argv)
{
    sigset_t all;
    pid_t reaper;

    if (argc < 4)
        return 2;
    /* A command such as `pkill -f server` also finds its own name in these arguments. */
    (void)sigfillset(&all);
    (void)sigprocmask(SIG_SETMASK, &all, NULL);
    if (*argv[1] && request_label(argv[1], argv[2]) < 0)
        return send_runner_report(RUNNER_LABEL_REFUSED, errno);
    (void)prctl(PR_SET_NAME, "stasis-hook");
    (void)fcntl(RUNNER_REPORT_FD, F_SETFD, FD_CLOEXEC);
    /* The reaper has no label of the workload, which therefore must not trace it. */
    reaper = prctl(PR_SET_DUMPABLE, 0UL) < 0 ? -1 : fork();
    if (reaper < 0)
        return send_runner_report(RUNNER_NOT_STARTED, errno);
    if (reaper == 0)
        return run_reaper(argv + 3, &all);
    (void)close(RUNNER_REPORT_FD);
    return waitpid(reaper, NULL, 0) < 0;
}
