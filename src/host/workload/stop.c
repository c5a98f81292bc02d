/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/stop.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/proc/ending.h"
#include "base/proc/tree.h"
#include "host/records/workloads.h"

enum { KILL_STEP_MSEC = 100, KILL_TIMEOUT_MSEC = 10000 };

/* Opens a pidfd of the supervisor. Returns -ESRCH if it has ended. */
static int open_supervisor(const struct workload *workload)
{
    CLEANUP(close_fd) int process = (int)syscall(SYS_pidfd_open, workload->supervisor, 0);
    struct process found = PROCESS_INIT;
    bool same;

    if (process < 0)
        return -errno;
    /* Another process may have this id by now, but not with the same start time. */
    same = process_read(workload->supervisor, &found, NULL) == 0 &&
           found.start_time == workload->supervisor_start;
    process_done(&found);
    return same ? steal_fd(&process) : -ESRCH;
}

/* Waits for the supervisor, which ends after all processes of the workload. */
static bool has_ended_within(int supervisor, unsigned timeout_msec)
{
    return fd_wait(supervisor, POLLIN, timeout_msec < INT_MAX ? (int)timeout_msec : INT_MAX) == 0;
}

/* Spares one process and one group, unless they are 0. */
static void signal_processes(const struct workload *workload, int number, pid_t spared,
                             pid_t spared_group)
{
    struct process_tree tree = PROCESS_TREE_INIT;

    if (process_tree_read(workload->supervisor, &tree, NULL) < 0)
        return;
    for (size_t i = tree.count; i-- > 1;) {
        const struct process *process = &tree.processes[i];

        if (process->pid != spared && (spared_group == 0 || process->pgid != spared_group))
            (void)kill(process->pid, number);
    }
    process_tree_done(&tree);
}

void workload_signal_all(const struct workload *workload, int number, pid_t spared_group)
{
    signal_processes(workload, number, workload->root, spared_group);
}

void workload_signal_group(const struct workload *workload, int number, pid_t group)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;

    if (process_tree_read(workload->supervisor, &tree, NULL) < 0)
        return;
    for (size_t i = 1; i < tree.count; i++) {
        if (tree.processes[i].pgid == group) {
            (void)kill(-group, number);
            return;
        }
    }
}

/* Asks the workload to end. If the command has ended, the root process forwards the signal to the
 * remaining processes. Among the processes of the machine there is no root process. */
static void request_end(const struct workload *workload)
{
    if ((workload->main > 0 && kill(workload->main, SIGTERM) == 0) ||
        (workload->root > 0 && kill(workload->root, SIGTERM) == 0))
        return;
    workload_signal_all(workload, SIGTERM, 0);
}

/* Repeats the kill, because a process may fork between the scan and the signal. */
static bool kill_until_ended(int supervisor, const struct workload *workload)
{
    for (unsigned waited = 0; waited < KILL_TIMEOUT_MSEC; waited += KILL_STEP_MSEC) {
        signal_processes(workload, SIGKILL, 0, 0);
        if (has_ended_within(supervisor, KILL_STEP_MSEC))
            return true;
    }
    /* The supervisor is process 1 of the pid namespace, and the kernel kills all others with it. */
    if (workload->mode == WORKLOAD_OWN_PIDS)
        (void)syscall(SYS_pidfd_send_signal, supervisor, SIGKILL, NULL, 0);
    return has_ended_within(supervisor, KILL_TIMEOUT_MSEC);
}

/* Sends SIGTERM to the command and waits for it. Processes that it leaves behind get their own
 * SIGTERM only after half of the timeout: the command may have sent them one, and some programs
 * skip their cleanup at the second. Returns whether all have ended in time. */
static bool end_politely(int supervisor, const struct workload *workload, unsigned timeout_msec)
{
    CLEANUP(close_fd)
    int main = workload->main > 0 ? (int)syscall(SYS_pidfd_open, workload->main, 0) : -1;
    uint64_t begun = clock_now_usec(), passed;

    request_end(workload);
    if (main >= 0 && !has_ended_within(main, timeout_msec))
        return false;
    if (main >= 0 && !has_ended_within(supervisor, timeout_msec / 2))
        workload_signal_all(workload, SIGTERM, 0);
    passed = (clock_now_usec() - begun) / 1000;
    return has_ended_within(supervisor,
                            passed < timeout_msec ? timeout_msec - (unsigned)passed : 0);
}

static int end_workload(const struct workload *workload, unsigned timeout_msec, struct error *error)
{
    CLEANUP(close_fd) int supervisor = open_supervisor(workload);

    if (supervisor == -ESRCH)
        return 0; /* the workload has ended meanwhile */
    if (supervisor < 0)
        return error_set(error, "system", supervisor, "Can't wait for the end of %s",
                         workload->name);
    if ((timeout_msec > 0 && end_politely(supervisor, workload, timeout_msec)) ||
        kill_until_ended(supervisor, workload))
        return 0;
    return error_set(error, "workload-unkillable", ETIMEDOUT,
                     "The processes of %s did not end when they were killed", workload->name);
}

int workload_stop(const char *state, const char *name, unsigned timeout_msec, struct error *error)
{
    struct workload workload = WORKLOAD_INIT;
    int r = workload_load_living(state, name, &workload, error);

    if (r < 0)
        return r;
    workload_set_stopped(state, name);
    r = end_workload(&workload, timeout_msec, error);
    workload_done(&workload);
    return r;
}

void workloads_await_ending(const char *state)
{
    char **names = NULL;

    if (workload_names(state, &names, NULL) < 0)
        return;
    for (char **name = names; *name; name++) {
        CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;
        CLEANUP(close_fd)
        int supervisor =
            workload_load(state, *name, &workload, NULL) < 0 ? -1 : open_supervisor(&workload);

        if (supervisor >= 0 && process_is_ending(workload.supervisor))
            (void)has_ended_within(supervisor, KILL_TIMEOUT_MSEC);
        free(*name);
    }
    free(names);
}
