/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/source.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/fault.h"
#include "base/basic/file.h"
#include "base/basic/lock.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"
#include "host/records/suspensions.h"
#include "host/state/resources.h"
#include "operations/capture/container.h"
#include "operations/capture/file-servers.h"
#include "operations/capture/steps.h"

enum { KILL_TIMEOUT_MSEC = 1000, END_TIMEOUT_MSEC = 20000, LARGE_PROCESS = 128 << 20 };

static void source_set_workload(struct capture_source *source, struct workload *workload)
{
    source->workload = allocate(sizeof *source->workload);
    *source->workload = *workload;
    *workload = WORKLOAD_INIT;
    source->root = source->workload->root;
    if (source->workload->mode == WORKLOAD_OWN_PIDS)
        source->namespace_pid = source->workload->supervisor;
}

/* The device memory of a suspended process is not in the process, so a snapshot would lack it. */
int capture_source_check_suspended(const char *state, const struct capture_source *source,
                                   struct error *error)
{
    pid_t suspended = 0;

    return suspension_find(state, &source->tree, &suspended)
               ? error_set(error, "workload-suspended", 0, "Process %d is suspended",
                           (int)suspended)
               : 0;
}

int capture_source_find(const struct capture_request *request, struct capture_source *source,
                        struct error *error)
{
    CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;
    int r;

    if (request->name) {
        r = workload_load_living(request->state, request->name, &workload, error);
        if (r < 0)
            return r;
        source_set_workload(source, &workload);
        return workload_check_root(source->workload, error);
    }
    source->root = request->pid;
    /* A tree that was given by pid may still be a workload of Stasis. */
    if (workload_of_process(request->state, source->root, &workload)) {
        source_set_workload(source, &workload);
        return 0;
    }
    /* A process in the pid namespace of a workload can't be saved without the others. */
    if (workload_around_process(request->state, source->root, &workload))
        return error_set(error, "inside-workload", EOPNOTSUPP,
                         "Process %d is only a part of the workload '%s'", (int)source->root,
                         workload.name);
    return capture_container_find(request, source, error);
}

int capture_source_lock(struct capture_source *source, bool wait, struct error *error)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d", (int)source->root);

    /* Every program locks the same directory, by whatever name it knows the process, and the lock
     * disappears with the process. */
    source->lock = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (source->lock < 0)
        return error_set(error, "process-gone", errno, "Process %d does not exist",
                         (int)source->root);
    if (wait)
        return lock_wait(source->lock, error);
    if (flock(source->lock, LOCK_EX | LOCK_NB) == 0)
        return 0;
    close_fd(&source->lock);
    return error_set(error, "checkpoint-running", EBUSY,
                     "Another checkpoint or restore of process %d is running", (int)source->root);
}

int capture_lock_source(struct capture *capture, struct error *error)
{
    const struct capture_series *series = capture->series;
    struct capture_source *source = &capture->source;

    if (!series->hooks)
        return capture_source_lock(source, false, error);
    if (source->root != series->root)
        return error_set(error, "process-gone", ESRCH, "Process %d has ended after its hooks",
                         (int)series->root);
    source->lock = fd_duplicate(series->lock, 0);
    return source->lock < 0 ? error_set(error, "system", source->lock, "Can't lock the source") : 0;
}

pid_t capture_source_inner_pid(const struct capture_source *source, const struct process *process)
{
    return source->namespace_pid ? process->inner_pid : process->pid;
}

const struct process *capture_source_main(const struct capture_source *source)
{
    const struct process *main =
        source->workload ? process_tree_find(&source->tree, source->workload->main) : NULL;

    return main ? main : &source->tree.processes[0];
}

bool capture_source_runs(const struct capture_source *source)
{
    return source->tree.count > 0 && process_runs(&source->tree.processes[0]) &&
           process_runs(capture_source_main(source));
}

bool capture_source_has_private_shm(const struct capture_source *source)
{
    return source->workload && source->namespace_pid && source->workload->private_shm;
}

char *capture_source_default_id(const struct capture_source *source)
{
    char *id;

    if (source->workload)
        return text_copy(source->workload->name);
    /* "python3 serve.py" gives the id "python3". */
    id = text_copy(source->tree.processes[0].comm);
    for (char *c = id; *c; c++) {
        if (!strchr("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-", *c))
            *c = '-';
    }
    if (!*id || strchr("._-", *id)) {
        char *whole = text_format("p%s", id);

        free(id);
        id = whole;
    }
    return id;
}

/* Checks for processes of the workload that are not descendants of its root. The snapshot would
 * lack them. */
static int source_check_left_behind(const struct capture_source *source, struct error *error)
{
    CLEANUP(process_tree_done) struct process_tree all = PROCESS_TREE_INIT;

    if (!source->namespace_pid || process_tree_read(source->namespace_pid, &all, NULL) < 0)
        return 0;
    for (size_t i = 1; i < all.count; i++) {
        const struct process *process = &all.processes[i];

        if (process->ppid == source->namespace_pid && process->pid != source->root &&
            !process_is_ending(process->pid))
            return error_set(error, "left-behind", EOPNOTSUPP, "Can't save daemon %d (%s)",
                             (int)process->pid, process->command);
    }
    return 0;
}

int capture_source_read(const struct capture_request *request, struct capture_source *source,
                        struct error *error)
{
    int r = process_tree_read(source->root, &source->tree, error);

    if (r == 0)
        r = capture_source_check_suspended(request->state, source, error);
    if (r == 0)
        r = file_servers_check(&source->tree, capture_timeout(request), error);
    if (r < 0)
        return r;
    r = source->container ? capture_container_check_others(source, error)
                          : source_check_left_behind(source, error);
    if (r < 0)
        return r;
    return connections_read(source, &source->connections, error);
}

int capture_source_update_tree(struct capture_source *source, struct error *error)
{
    struct process_tree tree = PROCESS_TREE_INIT;
    int r = process_tree_read(source->root, &tree, error);

    if (r < 0)
        return r;
    process_tree_done(&source->tree);
    source->tree = tree;
    return 0;
}

int capture_source_update(struct capture_source *source, struct error *error)
{
    struct connections connections;
    int r = capture_source_update_tree(source, error);

    if (r == 0)
        r = connections_read(source, &connections, error);
    if (r < 0)
        return r;
    connections_done(&source->connections);
    source->connections = connections;
    return 0;
}

/* Returns the process with more memory than all others together. NULL: none has so much, or it is
 * not worth the effort. */
static const struct process *find_large_process(const struct process_tree *tree)
{
    const struct process *largest = &tree->processes[0];
    uint64_t bytes = 0;

    for (size_t i = 0; i < tree->count; i++) {
        bytes += tree->processes[i].rss_bytes;
        if (tree->processes[i].rss_bytes > largest->rss_bytes)
            largest = &tree->processes[i];
    }
    return largest->rss_bytes >= LARGE_PROCESS && largest->rss_bytes > bytes / 2 ? largest : NULL;
}

/*
 * A killed process releases its memory page by page on one processor, which takes half a second for
 * 4 GiB. process_mrelease(2) does the same from here, so that two processors share the work. It
 * fails once the process has begun (ESRCH), and therefore comes right after the signal. Large
 * processes of equal size end at the same time anyway.
 */
void capture_source_end_large_process(const struct capture_source *source)
{
    const struct process *process = find_large_process(&source->tree);
    CLEANUP(close_fd) int pidfd = process ? (int)syscall(SYS_pidfd_open, process->pid, 0) : -1;

    /* The pid may have been reused before the tree was frozen, but not since pidfd_open(2). */
    if (pidfd >= 0 && process_alive(process) &&
        syscall(SYS_pidfd_send_signal, pidfd, SIGKILL, NULL, 0) == 0)
        (void)syscall(SYS_process_mrelease, pidfd, 0);
}

/* Waits for at most `timeout_msec` and returns whether the process has ended. */
static bool wait_for_process_end(const struct process *process, int timeout_msec)
{
    CLEANUP(close_fd) int pidfd = (int)syscall(SYS_pidfd_open, process->pid, 0);

    /* The kernel reuses pids. The pidfd is open by now, so it belongs to the process that is
     * checked here. */
    return pidfd < 0 || !process_alive(process) ||
           fd_wait(pidfd, POLLIN, timeout_msec) != -ETIMEDOUT;
}

/* CRIU kills one process after the other. If it is killed before the last one, the others run on,
 * although the snapshot is complete. Their connections and GPU memory are lost by then. */
static void end_remaining_processes(const struct process_tree *tree)
{
    for (size_t i = 0; i < tree->count; i++) {
        const struct process *process = &tree->processes[i];
        CLEANUP(close_fd) int pidfd = (int)syscall(SYS_pidfd_open, process->pid, 0);

        if (pidfd >= 0 && process_alive(process))
            (void)syscall(SYS_pidfd_send_signal, pidfd, SIGKILL, NULL, 0);
    }
}

/* CRIU has ended by now. */
int capture_source_wait_for_end(const struct capture_source *source, struct error *error)
{
    end_remaining_processes(&source->tree);
    for (size_t i = 0; i < source->tree.count; i++) {
        const struct process *process = &source->tree.processes[i];

        /* A killed process may take long to release its memory. */
        if (!wait_for_process_end(process, KILL_TIMEOUT_MSEC) &&
            !(process_is_ending(process->pid) && wait_for_process_end(process, END_TIMEOUT_MSEC)))
            return error_set(error, "source-lives", ETIMEDOUT,
                             "The snapshot is complete, but process %d of its source did not end",
                             (int)process->pid);
    }
    if (source->workload) {
        const struct process supervisor = {.pid = source->workload->supervisor,
                                           .start_time = source->workload->supervisor_start};

        /* The supervisor has the lock of the name, which a restore may claim right away. */
        (void)wait_for_process_end(&supervisor, END_TIMEOUT_MSEC);
    }
    return fault_point("source-ended", error);
}

void capture_source_done(struct capture_source *source)
{
    if (source->workload)
        workload_done(source->workload);
    free(source->workload);
    if (source->container) {
        container_view_done(&source->container->view);
        overlay_done(&source->container->overlay);
        container_setup_done(&source->container->setup);
        close_fd(&source->container->upper);
        error_done(&source->container->no_upper);
        free(source->container->used);
    }
    free(source->container);
    process_tree_done(&source->tree);
    connections_done(&source->connections);
    close_fd(&source->lock);
    *source = CAPTURE_SOURCE_INIT;
}

json_t *capture_source_resources(const struct capture_source *source)
{
    /* The root process of Stasis doesn't follow a command that chooses its processors. */
    const size_t skipped = capture_source_main(source) != source->tree.processes;

    return resources_describe(source->tree.processes + skipped, source->tree.count - skipped,
                              source->container != NULL);
}
