/* SPDX-License-Identifier: Apache-2.0 */
/* Data and functions that the steps of one capture share. Private to src/operations/capture. */
#pragma once

#include "base/basic/leaf.h"
#include "base/proc/cgroups.h"
#include "data/snapshot/writer.h"
#include "host/criu/find.h"
#include "host/criu/launch.h"
#include "host/state/file-identity.h"
#include "host/workload/phases.h"
#include "operations/capture/capture.h"
#include "operations/capture/created-files.h"
#include "operations/capture/device-memory.h"
#include "operations/capture/digests.h"
#include "operations/capture/gpus.h"
#include "operations/capture/group.h"
#include "operations/capture/memory.h"
#include "operations/capture/models.h"
#include "operations/capture/reads.h"
#include "operations/capture/source.h"
#include "operations/hooks/source.h"

/* What is saved beside the processes, as described in the manifest. NULL means that there is
 * nothing. */
struct capture_extra_state {
    json_t *remaps;                 /* host/state/remap.h */
    json_t *members;                /* of the manifest, for the kinds in host/state/kinds.h */
    struct socket_reading *sockets; /* host/state/socket-options.h */
    json_t *rootfs;                 /* summary of the changed files of a container */
    json_t *tmpfs;                  /* list of its tmpfs mounts */
    char *firewall;       /* blocks the connections until a restore (base/proc/firewall.h) */
    time_t date;          /* when the processes were saved */
    unsigned personality; /* common personality(2) flags of the processes */
    pid_t highest_id;     /* of their processes, threads, groups and sessions */
};

/*
 * The new snapshot. Other users may be able to write to its store, and CRIU's images decide which
 * files the capture reads as root. So the images are kept in memory
 * (data/snapshot/working-directory.h), where no other user can change them, and are copied into the
 * snapshot at the end.
 */
struct capture_snapshot {
    struct snapshot_writer *writer;
    char *reference; /* ID@VERSION, once it is published */
    int images;      /* open directory with CRIU's images, in memory */
    /* open directory for the images in the snapshot; has the memory of processes from the start */
    int stored;
    int logs;        /* open directory in memory where CRIU works and logs */
    char *logs_path; /* path of `logs`; NULL: not created yet */
    /* For capture_extend_deadline(): the traffic of the store, and until when that earns time. */
    uint64_t moved_bytes, moved_deadline;
};

/* What the attempts of one checkpoint share (run.c). */
struct capture_series {
    struct source_hooks *hooks; /* NULL: it has none, and the next five are unused */
    struct phases phases;       /* of the hooks */
    pid_t root;                 /* of the source that they have prepared */
    int lock;                   /* of that source, from before the hooks until it is awake */
    json_t *awake_memory;       /* on its GPUs before that (capture_gpus_measure()), or NULL */
    struct memory_left awake_free_memory; /* at that time, or zeros */
    bool expects_connections; /* an earlier attempt failed because of a busy connection */
    /* Another attempt may follow this one: after any transient failure; after one by a probe; after
     * one by a process that was ending. */
    bool may_repeat, may_repeat_for_probes, may_repeat_for_endings;
    bool has_lost_bytes; /* an earlier attempt has (capture_has_lost_bytes()) */
};

/* One attempt. */
struct capture {
    const struct capture_request *request;
    const struct capture_series *series; /* NULL in a preflight */
    struct phases phases;
    struct capture_source source;
    struct capture_gpus gpus;
    struct capture_group group;
    struct capture_memory memory;
    struct capture_device_memory device_memory;
    struct capture_models models;
    struct capture_reads reads;
    struct capture_digests digests;
    struct capture_extra_state extra_state;
    struct created_files created;
    struct capture_snapshot snapshot;
    struct criu_installation criu;
    struct leaf watchdog;      /* until the source continues or ends (host/workload/watchdog.h) */
    json_t *environment_names; /* of the main process (operations/capture/environment.h), or NULL */
    json_t *resources;         /* host/state/resources.h, or NULL */
    json_t *hub_connections;   /* operations/capture/preflight.h, or NULL */
    uint64_t spare_memory;     /* operations/capture/preflight.h */
    bool uploads;              /* all files are sealed, and only the store has work left */
    bool complete;             /* the snapshot is published, and stays */
    bool before_hooks;         /* only a check, of a source that is not prepared yet */
    /* when the tree was frozen, or when its device memory was blocked before (clock_now_usec()) */
    uint64_t frozen_at;
    double frozen_seconds; /* time until its processes continued or ended */
};

/* Minimum speed in bytes per microsecond. A slower capture counts as stuck. */
enum { CAPTURE_SLOWEST_COPY = 32 };

/* Makes an attempt (capture.c). `*ret_retry` is set also after a failure. */
int capture_once(const struct capture_request *request, const struct capture_series *series,
                 struct capture_result *ret_result, bool *ret_retry, struct error *error);

/* Finds the reasons for a refusal that no hook can remove, so that a source is not prepared without
 * need (capture.c). */
int capture_check_lasting_refusals(const struct capture_request *request, struct error *error);

/* Returns the compression of the shards of the snapshot (check-source.c). */
enum compression capture_shard_compression(const struct capture_request *request);

/* Preflight finds every known reason to refuse the capture, before anything is changed. The second
 * function makes an error of them, reports the warnings, and opens the models (check-source.c). */
int capture_run_preflight(struct capture *capture, struct preflight_report *ret_report,
                          struct error *error);
int capture_check_source(struct capture *capture, struct error *error);

/* Locks the source, or shares the lock of its hooks (source.c). Errors: those of
 * capture_source_lock(). */
int capture_lock_source(struct capture *capture, struct error *error);

/* Returns whether CRIU blocks the connections of the tree while it is frozen (dump.c). */
bool capture_locks_network(const struct capture *capture);

/* Returns the limit in seconds for a capture, or its default. */
unsigned capture_timeout(const struct capture_request *request);

/* Starts the new snapshot in a hidden directory beside the published ones (stage.c). */
int capture_stage(struct capture *capture, struct error *error);

/* Returns a time limit (interrupt_set_limit()), or a later one if bytes have moved to or from an
 * object store since the last call. A link may be slow, but must not stand still (stage.c). */
uint64_t capture_extend_deadline(struct capture *capture, uint64_t deadline);

/* Deletes the snapshot after it was published, and returns like store_delete() (stage.c). */
int capture_delete_snapshot(struct capture *capture);

/* Return the size of the largest deleted file that CRIU saves, and where CRIU runs (dump.c). */
uint64_t capture_ghost_limit(const struct capture_request *request);
struct criu_location capture_criu_location(const struct capture_source *source);

/* Starts CRIU. `plugin` is the socket for its plugin, or -1. */
int capture_start_criu(const struct capture *capture, int plugin, struct criu_session **ret_session,
                       struct error *error);

/* Sends the request for the dump to CRIU, and returns at once. */
int capture_request_dump(const struct capture *capture, struct criu_session *session,
                         struct error *error);

/* Saves everything that CRIU leaves out, after CRIU's dump and while the tree is frozen, and adapts
 * CRIU's images for a restore (extra-state.c). */
int capture_save_extra_state(struct capture *capture, struct error *error);

/* Saves names of sockets, files that a restore may miss, and the kinds of state (files.c). Call it
 * after remap_save_names(). */
int capture_save_files(struct capture *capture, struct error *error);

/* Returns what is known about the files of the source before CRIU has saved it (files.c). */
struct file_identities_request capture_describe_files(const struct capture *capture, int root,
                                                      const json_t *uses);

/* The function `open` of struct large_files. `context` is the capture. */
int capture_open_bulk(void *context, struct bulk_writer **ret_bulk, struct error *error);

/* Reads what only an open file reveals, through a copy of its descriptor: options of sockets, FIFOs
 * without a writer, and unread data that will be lost, which it reports (descriptors.c). */
int capture_read_descriptors(struct capture *capture, struct error *error);

/* Checks whether capture_rehearse() supports the source, if a rehearsal was requested. Error:
 * "rehearsal-container" (rehearse.c). */
int capture_check_rehearsal(const struct capture *capture, struct error *error);

/* Tries to restore the published snapshot before the source may end, and deletes it if that fails
 * (rehearse.c). */
int capture_rehearse(struct capture *capture, struct error *error);

/* Adds the security labels that CRIU has not saved to the images (labels.c). */
int capture_save_labels(const struct capture *capture, struct error *error);

/* Returns a new JSON object with the manifest (describe.c). */
json_t *capture_describe(const struct capture *capture);

/* Replaces an error if its actual cause is that the workload ended during the capture, or that the
 * store has failed (failure.c). Returns `result`, or that of the new error. */
int capture_explain_failure(const struct capture *capture, int result, struct error *error);

/*
 * Whether the capture has not published its snapshot yet, and can succeed a moment later. A child
 * that a CUDA process has just forked has its device files open, until it executes another program,
 * and a child of vfork(2) has the memory of its parent. A thread that was stopped within fork(3)
 * has locks that the driver needs. All this is common in servers that start other programs. A
 * process that has just allocated its first GPU memory needs another device path. A busy server
 * accepts a waiting connection within milliseconds.
 */
bool capture_may_repeat(const struct capture *capture, const struct error *error);

/* Whether the store or a model file no longer has bytes that were sent or left out. Only the source
 * has them again, so the capture is repeated once (failure.c). */
bool capture_has_lost_bytes(const struct error *error);
