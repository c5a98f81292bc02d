/* SPDX-License-Identifier: Apache-2.0 */
/* The source of a capture: a process tree, which may be a workload of Stasis or a container.
 * Private to src/operations/capture. */
#pragma once

#include "base/proc/tree.h"
#include "host/container/setup.h"
#include "host/container/view.h"
#include "host/files/overlay.h"
#include "host/records/workloads.h"
#include "operations/capture/capture.h"
#include "operations/capture/connections.h"

struct capture_container {
    struct container_view view;
    struct container_setup setup;
    struct overlay overlay; /* overlay that is mounted at "/" */
    int upper;              /* open directory with its changed files; -1: they are not saved */
    struct error no_upper;  /* why they can't be saved; preflight reports it */
    bool *used; /* for each mount of the view, whether processes use files on it; or NULL */
};

struct capture_source {
    pid_t root;                /* root of the tree, in our pid namespace */
    pid_t namespace_pid;       /* process whose namespaces CRIU enters; 0: none */
    int lock;                  /* descriptor that locks the tree against other captures */
    struct workload *workload; /* workload that `run` or `restore` has started here, or NULL */
    struct capture_container *container; /* NULL if the source is not a container */
    struct process_tree tree;
    struct connections connections;
};

#define CAPTURE_SOURCE_INIT ((struct capture_source){.lock = -1})

/* Finds the root process by name or pid, and determines what kind of tree it is. Errors:
 * "workload-missing", "workload-ended", "command-ended", "container-trees", "process-gone" and
 * others. */
int capture_source_find(const struct capture_request *request, struct capture_source *source,
                        struct error *error);

/* Locks the tree against other captures, by whatever name they know it. The kernel drops the lock
 * when this process ends. Errors: "checkpoint-running", or with `wait` those of lock_wait(). */
int capture_source_lock(struct capture_source *source, bool wait, struct error *error);

/* Reads the processes and their connections to others. `state`: the directory with the state of
 * workloads. Errors: "workload-suspended"; "left-behind" or "container-exec" if some processes of
 * the source are not in its tree. */
int capture_source_read(const struct capture_request *request, struct capture_source *source,
                        struct error *error);

/* Checks the processes that have been read. Error: "workload-suspended". */
int capture_source_check_suspended(const char *state, const struct capture_source *source,
                                   struct error *error);

/* Reads the list of processes again: some may have started or ended since. When the tree is frozen,
 * the list is final. */
int capture_source_update_tree(struct capture_source *source, struct error *error);

/* The same with their connections. */
int capture_source_update(struct capture_source *source, struct error *error);

/* Returns the pid of a process in the pid namespace that CRIU works in. */
pid_t capture_source_inner_pid(const struct capture_source *source, const struct process *process);

/* Returns the process that receives the signal to end the workload: its command, or the root. */
const struct process *capture_source_main(const struct capture_source *source);

/* Describes its processors and limits (host/state/resources.h). The caller frees the object. */
json_t *capture_source_resources(const struct capture_source *source);

/* Returns whether the source still runs: neither its first process nor its command has ended or was
 * killed. A killed process may take long to end. False if capture_source_read() has failed. */
bool capture_source_runs(const struct capture_source *source);

/* Returns whether the source is a workload with its own /dev/shm, which is saved with the
 * snapshot. */
bool capture_source_has_private_shm(const struct capture_source *source);

/* Returns the default id of a snapshot: the name of the workload, or one made from the command. The
 * caller frees it. */
char *capture_source_default_id(const struct capture_source *source);

/* Kills the process that has most of the memory of the tree, if it is large, and releases this
 * memory faster than the process does by itself. CRIU kills all others. */
void capture_source_end_large_process(const struct capture_source *source);

/* Ends the processes that CRIU has not killed, and waits until all have ended. Called only when the
 * snapshot is published and the source can't continue. Error: "source-lives". */
int capture_source_wait_for_end(const struct capture_source *source, struct error *error);

void capture_source_done(struct capture_source *source);
