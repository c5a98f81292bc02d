/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The CUDA processes of a tree. They are moved together or not at all: each step below is for all
 * of them, and if it fails for one, all continue as before.
 *
 * The broker does the work. It is a process beside this one, which also serves CRIU's plugin, and
 * it has leaf processes that load the vendor's library. The broker has a session of its own and
 * outlives its owner. If the owner ends before cuda_group_commit(), the broker lets all processes
 * run again. So a killed capture does no harm to the source. A group without processes can have a
 * broker, too, which needs neither a GPU nor a driver.
 *
 *     capture   find, quiesce, plugin_for_dump, (CRIU), commit, (CRIU ends), plugin_result, done
 *     restore   plugin_for_restore, (CRIU), plugin_result, done
 */
#pragma once

#include <stdbool.h>

#include "host/gpu/driver/device-path.h"

struct broker_client;

struct cuda_group {
    struct cuda_process *processes; /* owned */
    size_t count;
    struct broker_client *broker; /* NULL: not started */
};

#define CUDA_GROUP_INIT ((struct cuda_group){0})

/* Finds the processes among `pids` that have CUDA state, and the path of each. They replace those
 * in the group. If none has mapped the driver library, nothing is started. -ENOENT
 * "cuda-driver-missing", "cuda-driver-too-old", … */
int cuda_group_find(struct cuda_group *group, const pid_t *pids, size_t count, struct error *error);

bool cuda_group_contains(const struct cuda_group *group, pid_t pid);

/* Adds a process of a snapshot. `inner_pid`: its id in its own pid namespace. `path`: its path in
 * the manifest; NULL: the manifest names none, which means "staged". -ENOENT
 * "cuda-path-unknown". */
int cuda_group_add(struct cuda_group *group, pid_t inner_pid, const char *path,
                   struct error *error);

/* Starts the broker and a leaf with the driver before they are needed. */
int cuda_group_start(struct cuda_group *group, struct error *error);

/* Sets how long a call waits for the broker (10 minutes by default) before it fails with
 * "cuda-hung" (-ETIME). The driver can't be interrupted. So the broker stays behind, lets all
 * processes run again when the driver returns, and ends. All later calls fail at once. */
void cuda_group_set_deadline(struct cuda_group *group, unsigned seconds);

/* Lets the leaves initialize the driver while the processes still run. Otherwise they do that when
 * they return the memory of processes that continue, which wait for it. Returns at once; errors
 * show later. */
void cuda_group_warm_up(struct cuda_group *group);

/* Reads the state of each process (STASIS_CU_PROCESS_STATE_…, see host/gpu/driver/state.h). */
int cuda_group_states(struct cuda_group *group, int *states, struct error *error);

/* Kills the broker of a restore that was given up, without waiting for the driver. Only
 * cuda_group_done() may follow. */
void cuda_group_abandon(struct cuda_group *group);

/* One round of a rendezvous (host/gpu/worker/rendezvous.h) that includes processes of other groups.
 * Each process may make `calls[i]` more calls. One whose path has no gate counts as idle.
 * cuda_group_quiesce() or cuda_group_abort() has to follow. */
int cuda_group_admit_calls(struct cuda_group *group, const unsigned *calls, bool *ret_idle,
                           struct error *error);

/* Keeps all processes from submitting work, and waits until they are idle. `timeout_msec`: for all
 * of them together (0: no limit). "cuda-lock-timeout". */
int cuda_group_quiesce(struct cuda_group *group, unsigned timeout_msec, struct error *error);

/* Returns a descriptor of the memory that a quiesced process has already handed over, if its path
 * does that (device-path.h). The caller copies the memory and closes the descriptor. */
int cuda_group_get_memory_fd(struct cuda_group *group, size_t index, int *ret_fd,
                             struct error *error);

/* Gives memory to a process whose own was released. It gets the memory when it continues. `fd`
 * stays the caller's. */
int cuda_group_hand_back(struct cuda_group *group, size_t index, int fd, struct error *error);

/*
 * For processes that have to stay saved when this process has ended. While the file `mark` exists
 * in `directory`, cuda_group_abort() and the end of this process leave the processes saved, or save
 * them again. So creating and removing the file are the moments at which that is decided. Both
 * arguments are borrowed. The broker has a duplicate of the descriptor, and with it a lock on the
 * directory, until it has finished.
 */
int cuda_group_mark(struct cuda_group *group, int directory, const char *mark, struct error *error);

/* Without CRIU: moves the device memory of quiesced processes out and back, and lets them continue.
 * `device_map`: NULL or "OLD=NEW,…", see host/gpu/driver/device-map.h. `directory` (borrowed; -1:
 * none): for the files of paths other than "staged". */
int cuda_group_save(struct cuda_group *group, int directory, struct error *error);
int cuda_group_load(struct cuda_group *group, int directory, const char *device_map,
                    struct error *error);
int cuda_group_resume(struct cuda_group *group, struct error *error);

/*
 * Returns a socket for CRIU's plugin (base/protocol/broker.h). CRIU inherits it, and the plugin
 * asks the broker to move each process when the whole tree is stopped.
 *
 * For a dump, the quiesced processes are saved when CRIU has frozen the tree. They are brought back
 * when the dump ends, unless cuda_group_commit() was called before. `directory`: as above, that of
 * the snapshot. The caller owns `*ret_fd` (close-on-exec). It passes it to CRIU under the number in
 * $STASIS_PLUGIN_FD, and closes its own copy as soon as CRIU runs.
 */
int cuda_group_plugin_for_dump(struct cuda_group *group, int directory, int *ret_fd,
                               struct error *error);

/* For a restore: the processes that were added with cuda_group_add() are loaded and continue. */
int cuda_group_plugin_for_restore(struct cuda_group *group, int directory, const char *device_map,
                                  int *ret_fd, struct error *error);

/* Call it when CRIU has ended. Returns 0 if plugin and broker have done everything, or else the
 * first error. CRIU itself ignores errors of plugins in a restore. `ret_seconds` (may be NULL):
 * time spent in the vendor's library. */
int cuda_group_plugin_result(struct cuda_group *group, double *ret_seconds, struct error *error);

/* From now on no process is brought back: the snapshot is published, and the source has to end. */
int cuda_group_commit(struct cuda_group *group, struct error *error);

/* Lets all processes run again that were quiesced and not committed. If the vendor's library or the
 * broker has died ("cuda-worker-died" from any call above), new processes do it. May be called
 * again. cuda_group_done() does the same, but can't report errors. */
int cuda_group_abort(struct cuda_group *group, struct error *error);

/* Ends the broker. It first brings back processes that were quiesced and not committed, and this
 * function waits for that. A running CRIU has to be ended before. The group is empty afterwards. */
void cuda_group_done(struct cuda_group *group);
