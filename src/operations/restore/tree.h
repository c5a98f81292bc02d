/* SPDX-License-Identifier: Apache-2.0 */
/* A restore as a workload of this machine. Private to src/operations/restore. */
#pragma once

#include "host/criu/sockets/image.h"
#include "operations/restore/container/authority.h"
#include "operations/restore/marker.h"
#include "operations/restore/network.h"
#include "operations/restore/steps.h"
#include "operations/restore/temporary-files.h"

struct tree_restore {
    struct restore common;
    const struct restore_request *request;
    enum workload_mode mode;
    char *name;
    int directory, lock; /* open directory with the state of the workload, and its lock */
    bool record_is_new;
    bool changes_files; /* files and links may have been created for CRIU */
    int machine;        /* "/" */
    pid_t root;         /* root of the restored tree, once it runs */
    long log_start;
    mode_t log_mode;
    /* Programs of the supervisor from the snapshot; -1: not needed. */
    int root_process, gpu_library;
    int shm;              /* filled tmpfs for its own /dev/shm; -1: it gets none, or an empty one */
    int criu_sender;      /* CRIU sends its own socket through this one */
    struct leaf recorder; /* host/reads/recorder.h */
    struct leaf port_keeper; /* keeps ports and names until CRIU has bound them */
    /* Addresses of the source that a network of its own gets. */
    struct network_address own_addresses[NETWORK_MOVES_MAXIMUM];
    size_t own_address_count;
    char *connections; /* key of those to others (host/records/connections.h); NULL: none go on */
    struct temporary_files own;
    struct supervisor supervisor;
    struct workload workload;
    struct marker marker;
    struct credentials user; /* of its main process, if it gets a marker */
    /* Only for a user other than root, who is `common.creator`: */
    struct authority authority;
    char *working_directory; /* of a cold start */
    char *rights;            /* for CRIU, from authority_describe() */
    pid_t criu;              /* in the pid namespace of the copy */
};

/* These keep a copy within `request->instead_of`, if there is one (tree-user.c). They are called in
 * this order. The first one sets `common.creator`, and the second one needs `own`. Both change
 * nothing. Errors: "target-template", "target-privileges", "criu-images", "system". */
int tree_restore_check_start(struct tree_restore *restore, struct error *error);
int tree_restore_check_own_paths(const struct tree_restore *restore, struct error *error);

/* Adapts and checks the final images, and sets `rights`. */
int tree_restore_confine_images(struct tree_restore *restore, struct error *error);

/* Checks the processes before they run, and kills them after a failure. */
int tree_restore_check_processes(const struct tree_restore *restore, struct error *error);

/* Checks that the process ids are free, if the restore needs the same ones in the machine's pid
 * namespace. Waits a moment for zombies (check-ids.c). Error: "pid-taken". */
int tree_restore_check_ids(const struct tree_restore *restore, struct error *error);

/* Waits a moment until the kernel has freed the ids of processes and threads that have just ended.
 * Needs the images. CRIU reports an id that stays taken, and images that can't be read. */
void tree_restore_await_ids(const struct tree_restore *restore);

/* Adapts the sockets to the network of the restore, and checks that nothing they need is taken or
 * missing (check-addresses.c). Errors: those of restore_adapt_network(). */
int tree_restore_check_addresses(struct tree_restore *restore, struct error *error);

/* Adds the inodes of connections to others that may have been used since the checkpoint to the
 * array `closed`, unless the user keeps them, and notes them (stale-connections.c). If connections
 * are unused, it returns their key for host/records/connections.h, which the caller frees. */
char *tree_restore_close_stale(const struct restore *restore, const struct saved_sockets *saved,
                               json_t *closed);

/* Call this in a new network namespace. Gives its loopback device the `own_addresses`. Error:
 * "namespace-setup". */
int tree_restore_add_addresses(const struct tree_restore *restore, struct error *error);

/* Notes ("later-changes") that the workload ran on after the checkpoint and was not saved again
 * (later-changes.c). */
void tree_restore_report_later_changes(const struct tree_restore *restore);

/* Writes the identity of the copy, and the marker if one is requested (tree-identity.c). The
 * processes have their own credentials, and have not run yet. Errors: "identity", "marker",
 * "process-gone". */
int tree_restore_notify(struct tree_restore *restore, struct error *error);

/* Runs in the supervisor: restores the shared memory, then starts CRIU (start-criu.c). It is a
 * supervisor_begin_function; `context` is a struct tree_restore. */
int start_criu_in_supervisor(const struct supervisor_stdio *stdio, void *context,
                             struct supervisor_begun *ret_begun, struct error *error);
