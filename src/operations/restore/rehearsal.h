/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A rehearsal restores a snapshot up to the moment before its processes would run, and then
 * discards it. It has its own namespaces. The files are those of the machine or of the source
 * container, below overlays that keep all changes in memory. The network has the same addresses,
 * but no connection. So the restore needs no special rules, and can't disturb the source, which
 * still exists.
 *
 * Limits of a user, such as that of inotify watches, have to cover both the source and the copy.
 */
#pragma once

#include "base/basic/error.h"
#include "base/basic/leaf.h"
#include "operations/capture/capture.h"

/* The function for capture_request.rehearse. It leaves out GPUs, because their memory would be
 * needed twice. Errors: those of restore_run(), "rehearsal-setup", "interrupted". */
int restore_rehearse(const struct capture_rehearsal *rehearsal, struct error *error);

struct rehearsal_mounts {
    int process;    /* open /proc/<pid> of this process */
    bool container; /* it is in the mount namespace of a container */
    bool own_users; /* and in its user namespace */
};

/* Moves this process, which must have no threads, to a new mount namespace in which it can't change
 * files of other processes (rehearsal-mounts.c). Error: "rehearsal-setup". */
int rehearsal_enter_mounts(const struct rehearsal_mounts *mounts, struct error *error);

/* Starts a process that creates a container which looks like that of the process `source`
 * (rehearsal-container.c). `ret_first` is the first process of the container, which ends with
 * leaf_finish() or leaf_done(). The caller needs one of them also after an error. Error:
 * "rehearsal-setup". */
int rehearsal_start_container(pid_t source, struct leaf *container, pid_t *ret_first,
                              struct error *error);

/* The interfaces and addresses of a network namespace (rehearsal-network.c). */
struct rehearsal_network;

/* Moves this process to the network namespace of another one, and reads it. `process` is the open
 * /proc/<pid> of that one. Error: "rehearsal-setup". */
int rehearsal_read_network(int process, struct rehearsal_network **ret_network,
                           struct error *error);

/* Moves this process to a new network namespace with the same interfaces, addresses and routes,
 * which no packet can leave. Error: "rehearsal-setup". */
int rehearsal_enter_network(struct rehearsal_network *network, struct error *error);
void rehearsal_network_free(struct rehearsal_network **network); /* for CLEANUP */

/* Call this in the new mount namespace. Replaces large files that the processes have open for
 * writing, so that the overlay needn't copy them. `images` is the open directory with CRIU's images
 * (rehearsal-files.c). Errors: "rehearsal-setup", "criu-protocol". */
int rehearsal_replace_files(int images, struct error *error);
