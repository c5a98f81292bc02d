/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/leaf.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/interrupt.h"
#include "base/basic/ipc.h"

enum { ABANDON_MSEC = 200, YIELDING_NICENESS = 10 };

static bool leaves_yield;

struct leaf_task {
    int (*work)(int socket, void *context);
    void *context;
    int parent_socket, leaf_socket;
};

void leaf_set_yielding(bool yields)
{
    leaves_yield = yields;
}

void leaf_offer_to_oom_killer(void)
{
    CLEANUP(close_fd) int score = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);

    if (score >= 0)
        (void)dprintf(score, "1000");
}

static int run_leaf(void *context)
{
    static const int ignored[] = {SIGINT, SIGTERM, SIGHUP};
    struct leaf_task *task = context;

    /* Ctrl-C sends SIGINT to all processes of the terminal. The main process then undoes the work
     * that it has begun, and needs its leaves to do so. It ends them itself. */
    for (size_t i = 0; i < sizeof ignored / sizeof ignored[0]; i++)
        (void)signal(ignored[i], SIG_IGN);
    /* The time limit was inherited from the parent, which enforces it itself. */
    interrupt_set_limit(NULL, NULL);
    /* The leaf sees the end of its parent on its own socket only if no other process, itself
     * included, has the parent's end open. */
    close_fd(&task->parent_socket);
    if (leaves_yield)
        (void)setpriority(PRIO_PROCESS, 0, MAX(getpriority(PRIO_PROCESS, 0), YIELDING_NICENESS));
    return task->work(task->leaf_socket, task->context);
}

int leaf_start(int (*work)(int socket, void *context), void *context, enum leaf_life life,
               struct leaf *ret_leaf, struct error *error)
{
    CLEANUP(close_fd) int parent_socket = -1, leaf_socket = -1;
    struct leaf_task task = {.work = work, .context = context};
    pid_t pid;
    int r = ipc_pair(&parent_socket, &leaf_socket);

    if (r < 0)
        return error_set(error, "system", r, "Can't create a socket pair");
    task.parent_socket = parent_socket;
    task.leaf_socket = leaf_socket;
    pid = child_start(life == LEAF_DIES_WITH_PARENT ? CHILD_DIES_WITH_PARENT : CHILD_OWN_SESSION,
                      run_leaf, &task);
    if (pid < 0)
        return error_set(error, "system", pid, "Can't start a helper process");
    *ret_leaf = (struct leaf){.pid = pid, .socket = steal_fd(&parent_socket)};
    return 0;
}

int leaf_finish(struct leaf *leaf)
{
    int status, r;

    close_fd(&leaf->socket);
    if (leaf->pid <= 0)
        return -ECHILD;
    child_await_end(leaf->pid);
    r = child_wait(leaf->pid, CHILD_WAIT_FOREVER, &status);
    if (r < 0)
        return r;
    leaf->pid = -1;
    r = child_result(status);
    return r == -ECHILD ? r : -r;
}

void leaf_done(struct leaf *leaf)
{
    close_fd(&leaf->socket);
    child_kill(&leaf->pid);
}

void leaf_abandon(struct leaf *leaf)
{
    close_fd(&leaf->socket);
    if (leaf->pid > 0 && kill(leaf->pid, SIGKILL) == 0)
        (void)child_wait(leaf->pid, ABANDON_MSEC, NULL);
    leaf->pid = -1;
}

void leaf_isolate(int *socket, const char *name)
{
    static const int ignored[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGPIPE, SIGTTOU, SIGTTIN};
    int null = open("/dev/null", O_RDWR | O_CLOEXEC);
    sigset_t none;

    if (null >= 0) {
        (void)dup2(null, STDIN_FILENO);
        (void)dup2(null, STDOUT_FILENO);
    }
    /* With the lowest number for the socket, one call closes all other descriptors. */
    if (*socket != STDERR_FILENO + 1) {
        (void)dup3(*socket, STDERR_FILENO + 1, O_CLOEXEC);
        *socket = STDERR_FILENO + 1;
    }
    (void)close_range(STDERR_FILENO + 2, ~0U, 0);
    /* The process was forked and not executed, so it has the handlers and the mask of its owner. */
    for (int i = 1; i < NSIG; i++)
        (void)signal(i, SIG_DFL);
    for (size_t i = 0; i < sizeof ignored / sizeof ignored[0]; i++)
        (void)signal(ignored[i], SIG_IGN);
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    interrupt_forget();
    (void)prctl(PR_SET_NAME, name);
    /* The inherited working directory would keep its file system from being unmounted. A failure
     * does no other harm. */
    if (chdir("/") < 0)
        errno = 0;
    /* The variable would hide GPUs that the other processes use. */
    (void)unsetenv("CUDA_VISIBLE_DEVICES");
}
