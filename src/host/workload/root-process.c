/* SPDX-License-Identifier: Apache-2.0 */
/*
 * stasis-root ERROR_FD COMMAND…: the root of a workload's process tree, which makes it possible to
 * save the whole tree. It starts the command in a session of its own, adopts and reaps orphans of
 * the command (daemons that fork twice), forwards signals that ask for termination, and ends with
 * the exit status of the command once no process of the tree is left.
 *
 * It is part of every snapshot. So it is static and small, and lies in the workload's own tmpfs. If
 * the command can't be executed, it writes errno to ERROR_FD. Otherwise exec closes ERROR_FD.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

/* Signals that are forwarded to the command. */
static const int forwarded[] = {SIGTERM, SIGINT, SIGHUP, SIGQUIT};

enum { FORWARDED = sizeof forwarded / sizeof forwarded[0] };

/* Runs in the child. The command gets a session of its own, with the terminal if there is one: so
 * job control works in it, and the root process doesn't receive signals from the keyboard. */
_Noreturn static void become_command(char **command, int error_fd)
{
    sigset_t none;
    int number;

    (void)setsid();
    if (isatty(STDIN_FILENO))
        (void)ioctl(STDIN_FILENO, TIOCSCTTY, 0);
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    (void)execvp(command[0], command);
    number = errno;
    (void)!write(error_fd, &number, sizeof number);
    _exit(127);
}

/* Closes the standard descriptors, so that the command decides when its pipes and terminals
 * close. */
static void close_stdio(void)
{
    int null = open("/dev/null", O_RDWR);

    for (int fd = 0; fd <= 2; fd++)
        (void)dup2(null, fd);
    if (null > 2)
        (void)close(null);
}

static int root_exit_status(int wait_status)
{
    return WIFEXITED(wait_status) ? WEXITSTATUS(wait_status) : 128 + WTERMSIG(wait_status);
}

/* Forwards a signal to the command, or to all other processes if the command has ended. This
 * process has the pid namespace of the workload to itself, so kill(-1) reaches the workload and
 * nothing else. */
static void forward_signal(pid_t command, int number)
{
    if (command > 0)
        (void)kill(command, number);
    else
        (void)kill(-1, number);
}

/* Returns whether other processes exist in the pid namespace. A restore by an earlier version gave
 * daemons without a session leader to process 1, not to this process. They are part of the workload
 * all the same. */
static int has_other_processes(void)
{
    return kill(-1, 0) == 0;
}

/* Reaps all children that have ended. Returns -1 if no child is left. */
static int reap_children(pid_t *command, int *command_status)
{
    for (;;) {
        int status = 0;
        pid_t pid = waitpid(-1, &status, WNOHANG);

        if (pid == 0)
            return 0;
        if (pid < 0)
            return errno == EINTR ? 0 : -1;
        if (pid == *command) {
            *command_status = root_exit_status(status);
            *command = -1;
        }
    }
}

/* Parses a decimal number. This program links none of our libraries, to stay small. */
static int parse_fd(const char *text)
{
    int value = 0;

    for (; *text >= '0' && *text <= '9' && value < 100000; text++)
        value = value * 10 + (*text - '0');
    return value;
}

int main(int argc, char **argv)
{
    /* SIGCHLD reports only our own children; others (has_other_processes()) have to be polled. */
    const struct timespec poll_interval = {.tv_sec = 1};
    int error_fd, status = 0;
    sigset_t waited, all;
    pid_t command;

    if (argc < 3)
        return 127;
    error_fd = parse_fd(argv[1]);
    (void)fcntl(error_fd, F_SETFD, FD_CLOEXEC);
    /* Orphans of the command would go to process 1, which is not saved. */
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    (void)sigemptyset(&waited);
    (void)sigaddset(&waited, SIGCHLD);
    for (int i = 0; i < FORWARDED; i++)
        (void)sigaddset(&waited, forwarded[i]);
    /* systemd, for example, may send any signal to all processes of a service. */
    (void)sigfillset(&all);
    (void)sigprocmask(SIG_BLOCK, &all, NULL);

    command = fork();
    if (command < 0)
        return 126;
    if (command == 0)
        become_command(argv + 2, error_fd);
    (void)close(error_fd);
    close_stdio();
    while (reap_children(&command, &status) == 0 || has_other_processes()) {
        int number = sigtimedwait(&waited, NULL, &poll_interval);

        if (number > 0 && number != SIGCHLD)
            forward_signal(command, number);
    }
    return status;
}
