/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A restore starts the processes of a published snapshot again. Either all of them run at the end,
 * or none exists.
 *
 * Known faults:
 * - A child loses its locks (mlock) on inherited memory, if it may no longer lock so much.
 * - mremap(2) can fail with EFAULT for memory that was in several mappings at the checkpoint, and
 *   has been joined since.
 * - A mapping that has grown beyond the machine's memory can't be restored.
 * - A restore can fail if several processes have created hundreds of pseudo-terminals.
 * - In a container without capabilities, open deleted files of other users belong to the
 *   container's user afterwards.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "base/basic/reporter.h"
#include "host/criu/session.h"
#include "host/records/workloads.h"
#include "host/workload/start.h"
#include "operations/hooks/options.h"

struct store;

/* What a copy gets instead of the addresses and ports of its source
 * (docs/reference/workload-contract.md). */
struct restore_network_options {
    bool shared; /* other copies use the same network */
    /* "OLD=NEW", as the user has typed them. NULL ends each list, and stands for an empty one. */
    const char *const *addresses, *const *ports;
};

/* Options of every kind of restore. */
struct restore_options {
    struct store *store;   /* store with the snapshot */
    const char *state;     /* directory with the state of workloads and the logs */
    const char *reference; /* ID or ID@VERSION */
    const char *device_map;
    /* For the snapshot of a member of a group. Members with the same name of a replica, or with
     * none, are restored together. `alone`: without the others. */
    const char *replica;
    bool alone;
    bool without_gpus; /* don't restore the state on GPUs: the processes can't run then */
    /* don't verify the contents of bulk files; everything else is always checked */
    bool skip_verify;
    /* Nobody has asked for this copy, so its snapshot needs a complete record of the start. */
    bool replaces_start;
    bool tcp_given;
    enum tcp_policy tcp; /* used if `tcp_given`; otherwise that of the snapshot */
    struct restore_network_options network;
    unsigned timeout_seconds;
    const char *logs;     /* directory for CRIU's logs (in `.logs`); NULL: `state` */
    const char *digests;  /* for checksums of files (in `.digests`); NULL: the run directory */
    const char *criu_log; /* file to which CRIU's log is copied at the end, or NULL */
    int log_level;        /* log level of CRIU, 0 to 4 */
    struct hooks_options hooks;
    struct reporter *reporter;
};

enum restore_pids {
    RESTORE_PIDS_DEFAULT, /* as in the source: an own pid namespace, or the machine's */
    RESTORE_PIDS_SAME,    /* the same ids, in the machine's pid namespace */
    RESTORE_PIDS_NEW,     /* a new pid namespace */
};

struct restore_request {
    struct restore_options options;
    const char *name;   /* name of the restored workload; NULL: that of the source */
    const char *marker; /* absolute path of a file that tells it of the restore, or NULL */
    enum restore_pids pids;
    bool own_network;
    bool any_files;     /* restore even if files that the processes had open have changed since */
    bool append_output; /* the same for output files, at whose end the processes continue */
    const struct supervisor_owner *owner; /* or NULL */
    /* The start that the copy replaces, or NULL. It must have that command ("target-template"), and
     * gets no more rights than that user ("target-privileges"). */
    const struct workload_request *instead_of;
};

struct restore_result {
    struct workload workload; /* the recorded state of the workload */
    char *log;                /* path of its log */
    long log_start;           /* bytes in the log before the restore */
    char *reference;          /* ID@VERSION */
    double seconds;
    json_t *phases;
    json_t *manifest; /* of the snapshot; its optional members are untrusted */
};

/* Restores a workload. `ret_supervisor` is for a terminal that stays attached; the caller frees it
 * with supervisor_done(), and `ret_result` with restore_result_done(). Errors: "snapshot-…",
 * "workload-exists", "pid-taken", "criu-…", "cuda-…", "file-changed" and others. */
int restore_run(const struct restore_request *request, struct restore_result *ret_result,
                struct supervisor *ret_supervisor, struct error *error);

/* The same up to the moment before the processes would run (rehearsal.h). Then undoes it. */
int restore_rehearse_tree(const struct restore_request *request, struct error *error);

void restore_result_done(struct restore_result *result);
