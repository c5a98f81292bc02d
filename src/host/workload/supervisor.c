/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/sched.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"
#include "base/basic/text.h"
#include "host/workload/path-claims.h"
#include "host/workload/private-view.h"
#include "host/workload/supervisor-loop.h"
#include "host/workload/supervisor-message.h"
#include "host/workload/supervisor-namespaces.h"

static int open_null_stdio(void)
{
    CLEANUP(close_fd) int null = open("/dev/null", O_RDWR | O_CLOEXEC);

    if (null < 0)
        return -errno;
    for (int fd = 0; fd <= 2; fd++) {
        if (dup2(null, fd) < 0)
            return -errno;
    }
    /* If a standard descriptor was closed, open(2) has returned it, and it must stay open. */
    if (null <= 2)
        (void)steal_fd(&null);
    return 0;
}

/* Opens a terminal whose number is at least `least`. The kernel assigns the lowest free number, so
 * the lower ones stay open until a high enough one appears. */
static int open_terminal_master(unsigned least)
{
    int master = posix_openpt(O_RDWR | O_NOCTTY | O_CLOEXEC | O_NONBLOCK), next;
    unsigned number;

    if (master < 0 || ioctl(master, TIOCGPTN, &number) < 0 || number >= least)
        return master;
    next = open_terminal_master(least);
    (void)close(master);
    return next;
}

static int open_terminal(unsigned least, int *ret_master, int *ret_slave, struct error *error)
{
    CLEANUP(close_fd) int master = open_terminal_master(least);
    char name[64];
    int slave;

    if (master < 0 || grantpt(master) < 0 || unlockpt(master) < 0 ||
        ptsname_r(master, name, sizeof name) != 0)
        return error_set(error, "namespace-setup", errno, "Can't create a terminal");
    slave = open(name, O_RDWR | O_NOCTTY | O_CLOEXEC);
    if (slave < 0)
        return error_set(error, "namespace-setup", errno, "Can't open %s", name);
    *ret_master = steal_fd(&master);
    *ret_slave = slave;
    return 0;
}

static int prepare_stdio(const struct supervisor_plan *plan, struct supervisor_stdio *stdio,
                         struct supervisor_loop *loop, struct error *error)
{
    int pair[2];
    const char *path = plan->mode == WORKLOAD_OWN_PIDS ? SUPERVISOR_LOG : plan->log_path;

    *stdio =
        (struct supervisor_stdio){.kind = plan->stdio, .terminal = -1, .output = -1, .errors = -1};
    stdio->log = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NOCTTY, 0600);
    if (stdio->log < 0)
        return error_set(error, "namespace-setup", errno, "Can't open the log %s", path);
    if (plan->owner) {
        stdio->output = plan->owner->output;
        stdio->errors = plan->owner->errors;
    } else if (plan->needs_pipe) {
        if (pipe2(pair, O_CLOEXEC) < 0)
            return error_set(error, "namespace-setup", errno, "Can't create a pipe");
        loop->pipe = pair[0];
        stdio->output = stdio->errors = pair[1];
    }
    if (plan->stdio == STDIO_PTY)
        return open_terminal(plan->terminal, &loop->master, &stdio->terminal, error);
    return 0;
}

/* Closes all other descriptors, which come from the process that started us. The reader of an
 * inherited pipe would otherwise never see its end. */
static void close_other_fds(const struct supervisor_loop *loop)
{
    const int own[] = {loop->socket,        loop->directory,    loop->lock,
                       loop->master,        loop->pipe,         loop->log,
                       loop->helper_socket, loop->files.events, loop->files.listener,
                       loop->claims,        loop->recorder,     loop->owner};
    const size_t count = sizeof own / sizeof own[0];
    int kept[sizeof own / sizeof own[0] + PRIVATE_VIEW_DESCRIPTORS_MAXIMUM];

    memcpy(kept, own, sizeof own);
    fd_close_others(STDERR_FILENO + 1, kept,
                    count + private_view_descriptors(loop->view, kept + count));
}

static int begin_workload(const struct supervisor_plan *plan, struct supervisor_loop *loop,
                          struct error *error)
{
    struct supervisor_stdio stdio = {.log = -1, .terminal = -1, .output = -1};
    struct supervisor_begun begun = {.root = -1, .main = -1};
    int r = supervisor_prepare_namespaces(plan, error);

    if (r == 0 && plan->mode == WORKLOAD_OWN_PIDS)
        own_files_watch_start(&loop->files, plan->own_files, plan->tmpdir, plan->temporary_shm);
    if (r == 0)
        r = prepare_stdio(plan, &stdio, loop, error);
    if (r == 0)
        r = plan->begin(&stdio, plan->context, &begun, error);
    /* The child has its own copies. With these open, the output would never reach its end. */
    close_fd(&stdio.terminal);
    close_fd(&stdio.output);
    loop->log = stdio.log;
    if (r < 0)
        return r;
    loop->root = begun.root;
    loop->helper = begun.helper;
    loop->helper_socket = begun.helper > 0 ? begun.helper_socket : -1;
    return supervisor_send_begun(loop->socket, &begun);
}

/* Runs before a mount covers the directory with the claims. */
static int open_plan_claims(const struct supervisor_plan *plan)
{
    if (plan->claims)
        return *plan->claims;
    return plan->mode == WORKLOAD_OWN_PIDS && !plan->view ? path_claims_open() : -1;
}

_Noreturn static void supervisor_main(const struct supervisor_plan *plan, int socket)
{
    struct supervisor_loop loop = {.socket = socket,
                                   .directory = plan->directory,
                                   .lock = plan->lock,
                                   .master = -1,
                                   .pipe = -1,
                                   .log = -1,
                                   .root = -1,
                                   .files = OWN_FILES_WATCH_INIT,
                                   .claims = open_plan_claims(plan),
                                   .recorder = plan->recorder ? *plan->recorder : -1,
                                   .owner = plan->owner ? plan->owner->process : -1,
                                   .view = plan->view,
                                   .host_mode = plan->mode == WORKLOAD_HOST_PIDS};
    struct error error = ERROR_INIT;
    sigset_t all;
    int r;

    (void)setsid();
    (void)prctl(PR_SET_NAME, "stasis-superv");
    /* The supervisor must not end before its workload. It waits for SIGCHLD by signalfd(2). */
    (void)sigfillset(&all);
    (void)sigprocmask(SIG_SETMASK, &all, NULL);
    /* Orphans of the workload become children of a subreaper. Process 1 of a pid namespace gets
     * them anyway. */
    if (loop.host_mode)
        (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    r = begin_workload(plan, &loop, &error);
    if (r < 0) {
        supervisor_send_failed(socket, r, &error);
        supervisor_end_all(&loop);
    }
    (void)open_null_stdio();
    close_other_fds(&loop);
    supervisor_run(&loop);
}

/* Like child_start(), which uses fork(2) and so can't create the child in new namespaces. */
static pid_t clone_into_namespaces(unsigned long flags, int *ret_process)
{
    int process = -1;
    struct clone_args arguments = {
        .flags = flags | CLONE_PIDFD,
        .pidfd = (uint64_t)(uintptr_t)&process,
        .exit_signal = SIGCHLD,
    };
    pid_t pid = (pid_t)syscall(SYS_clone3, &arguments, sizeof arguments);

    if (pid > 0)
        *ret_process = process;
    return pid;
}

int supervisor_start(const struct supervisor_plan *plan, struct supervisor *ret_supervisor,
                     struct supervisor_begun *ret_begun, struct error *error)
{
    struct supervisor supervisor = SUPERVISOR_INIT;
    CLEANUP(close_fd) int far = -1;
    int r = ipc_pair(&supervisor.socket, &far);

    if (r < 0)
        return error_set(error, "system", r, "Can't create a socket pair");
    supervisor.pid = clone_into_namespaces(supervisor_namespace_flags(plan), &supervisor.process);
    if (supervisor.pid == 0) {
        (void)close(supervisor.socket);
        supervisor_main(plan, far);
    }
    r = supervisor.pid < 0 ? error_set(error, errno == EPERM ? "not-root" : "namespace-setup",
                                       errno, "Can't create namespaces for the workload")
                           : 0;
    /* With this end open here, the wait below would not notice that the supervisor has died. */
    close_fd(&far);
    if (r == 0)
        r = supervisor_receive_begun(supervisor.socket, ret_begun, error);
    if (r < 0)
        supervisor_done(&supervisor);
    else
        *ret_supervisor = supervisor;
    return r;
}

int supervisor_release(struct supervisor *supervisor, pid_t root, struct error *error)
{
    int r = supervisor_send_release(supervisor->socket, root);

    if (r == 0)
        r = supervisor_receive_released(supervisor->socket);
    if (r < 0)
        return error_set(error, "workload-died", r, "The workload ended during its start");
    supervisor->released = true;
    return 0;
}

int supervisor_resize(struct supervisor *supervisor, const struct winsize *size)
{
    return supervisor_send_size(supervisor->socket, size);
}

int supervisor_input(struct supervisor *supervisor, const void *data, size_t length)
{
    return supervisor_send_input(supervisor->socket, data, length);
}

int supervisor_directory_open(int process)
{
    CLEANUP(close_fd) int root = openat(process, "root", O_PATH | O_DIRECTORY | O_CLOEXEC);

    return root < 0 ? -errno
                    : file_open_in_root(root, SUPERVISOR_DIRECTORY, O_RDONLY | O_DIRECTORY, 0);
}

void supervisor_done(struct supervisor *supervisor)
{
    /* A supervisor that was not released takes this as the order to kill its workload and end. */
    close_fd(&supervisor->socket);
    if (supervisor->pid > 0 && !supervisor->released)
        (void)child_wait(supervisor->pid, CHILD_WAIT_FOREVER, NULL);
    close_fd(&supervisor->process);
    *supervisor = SUPERVISOR_INIT;
}
