/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A capture saves a running process tree as a published snapshot. If anything fails before the
 * snapshot is published, the source continues as if nothing had happened.
 *
 * Known faults:
 * - The guards that repair a source after CRIU was killed may fail for 32-bit programs, and don't
 *   run while a debugger traces CRIU.
 * - A process without the GPU library is lost if others take its GPU memory just after the check
 *   that it is free, or if NVML does not report who uses the GPU. With the library, that is not
 *   checked. A snapshot of a source that was to continue is completed all the same.
 * - In a pseudo-terminal, a quoted newline or Ctrl-D in unread input ends its line afterwards. If
 *   CRIU is killed while it reads that input, the data and the terminal's settings may be lost, and
 *   its descriptors stay non-blocking.
 * - CRIU can die if another process keeps stopping and continuing the source, as cpulimit(1) does.
 *   If a thread calls execve(2) during the freeze, it can hang until the time limit.
 * - With a store under fsfreeze(8), the command ignores its time limit and SIGTERM.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "base/basic/reporter.h"
#include "base/protocol/group.h"
#include "data/copy/compression.h"
#include "host/criu/session.h"
#include "operations/hooks/options.h"

struct store;

/* Input of a rehearsal. All members are borrowed. */
struct capture_rehearsal {
    struct store *store;
    const char *state;
    const char *reference; /* the published snapshot */
    /* root of the source's process tree; frozen, or already running with `leave_running` */
    pid_t source;
    bool container; /* `source` is the first process of a container */
    int logs;       /* open directory for CRIU's log */
    unsigned timeout_seconds;
};

/* Restores the snapshot beside its source, up to the moment before the processes would run, and
 * discards them. */
typedef int capture_rehearse_function(const struct capture_rehearsal *rehearsal,
                                      struct error *error);

/* The recorder (host/reads/recorder.h) of a container that the caller has started. */
struct read_source {
    int socket_file;    /* -1: it has none, although it should */
    json_t *may_differ; /* patterns of paths, among others */
};

struct capture_request {
    struct store *store; /* store for the new snapshot */
    /* Directory with the records of workloads and the logs. The records are trusted, so nobody else
     * may write to it. */
    const char *state;
    const char *name; /* name of a workload; NULL: use `pid` */
    pid_t pid;        /* root of any process tree */
    /* id of the snapshot; NULL: the name of the workload, or one made from the command */
    const char *id;
    const char *version; /* version of the snapshot; NULL: the next one */
    /* Name of a group whose members are saved together, or NULL. `id` must be group_member_id(). */
    const char *group;
    struct group_member member;
    unsigned join_seconds; /* limit for all members to start; 0: default */
    bool leave_running;
    bool needs_own_files;  /* "own-files-unknown" and "reads-unknown" are errors, not warnings */
    bool refuses_services; /* a connection to another service is an error (services.h) */
    enum tcp_policy tcp;
    /* limit for locking CUDA and for the time that the source is frozen; 0: default */
    unsigned timeout_seconds;
    bool skip_in_flight;          /* omit TCP connections that are not accepted yet */
    uint64_t ghost_limit;         /* maximum size of a deleted file in bytes; 0: default */
    enum compression compression; /* see snapshot_writer_set_compression() */
    /* Model files or folders, as the workload sees them, whose tensors the snapshot refers to
     * (docs/reference/stores.md). NULL-terminated; may be NULL. */
    const char *const *models;
    /* Model files that were written after this date, in microseconds since 1970, are left out with
     * a note, because a new container would not have them. 0: no limit. */
    uint64_t models_before_usec;
    const struct read_source *reads; /* or NULL */
    bool skip_engine_model; /* without `models`: don't use the model that a profile finds */
    uint64_t
        gpu_buffer; /* with `leave_running`: bytes that may be allocated on each GPU; 0: none */
    bool keep_logs;
    /* patterns of files of a container that are not saved (host/files/rootfs.h); may be NULL */
    const char *const *exclusions;
    bool skip_rootfs;     /* don't save the changed files of a container */
    bool trust_container; /* save a container even if its processes could trace CRIU */
    capture_rehearse_function *rehearse; /* NULL: the snapshot is published without a rehearsal */
    json_t *container; /* description of the container by its runtime, for the manifest; or NULL */
    bool container_removed;   /* the container is removed when it ends, with unnamed volumes */
    bool container_restarted; /* the container is started again when it ends */
    const char *service; /* systemd starts the source again under this name; NULL: it does not */
    struct hooks_options hooks;
    struct reporter *reporter;
};

struct capture_result {
    char *id, *version, *path;
    uint64_t bytes;
    double seconds, frozen_seconds;
    double cuda_seconds; /* time in the NVIDIA driver while the tree was frozen */
    json_t *phases;
};

/* Captures a process tree. If the rehearsal fails, the snapshot is deleted and the source
 * continues. The caller frees `ret_result` with capture_result_done(). Errors: those of preflight
 * and of the rehearsal, "criu-…", "cuda-…", "snapshot-…", "disk-full", "interrupted", "hook-…",
 * "canary-failed", "source-asleep" and others. */
int capture_run(const struct capture_request *request, struct capture_result *ret_result,
                struct error *error);

struct preflight_report;

/* Checks whether capture_run() could save the tree, with the same checks, and changes nothing. The
 * caller frees the report with preflight_report_done(). */
int capture_preflight(const struct capture_request *request, struct preflight_report *ret_report,
                      struct error *error);

void capture_result_done(struct capture_result *result);
