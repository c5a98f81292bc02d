/* SPDX-License-Identifier: Apache-2.0 */
/* Starts a new workload in such a way that it can be saved best: `snapshotctl run`. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "base/basic/error.h"
#include "host/records/workloads.h"
#include "host/workload/supervisor.h"
#include "host/workload/user.h"

struct workload_request {
    const char *state; /* directory with the state of all workloads */
    const char *name;
    const char *const *command; /* NULL-terminated */
    /* KEY=VALUE, added to our environment; terminated by NULL, or NULL */
    const char *const *environment;
    const char *directory;            /* working directory; NULL: ours */
    const struct workload_user *user; /* NULL: ours */
    enum workload_mode mode;
    enum stdio_kind stdio;
    bool private_shm;
    bool temporary_shm; /* without it: what it creates in /dev/shm are own files (own-files.h) */
    bool own_ipc;
    bool preload_gpu_library; /* so that its device memory can be saved by the direct path */
    /* io_uring is disabled otherwise: CRIU can't save a process that uses it */
    bool allow_io_uring;
    bool traces_start; /* the caller has to call recorder_keep_tracing() (host/reads/recorder.h) */
    const struct supervisor_owner *owner; /* only with STDIO_LOG, which it replaces; or NULL */
};

/*
 * Starts a workload, with our umask. After success it runs independently of this process.
 * `ret_supervisor` is for a terminal that stays attached; the caller frees it with
 * supervisor_done(). Errors: "workload-exists", "command-not-found", "command-not-executable",
 * "directory-missing", "namespace-setup" and others.
 */
int workload_start(const struct workload_request *request, struct workload *ret_workload,
                   struct supervisor *ret_supervisor, struct error *error);

/* Replaces this process by the command, with its variables, user and directory. It is no workload
 * then, and can't be saved. Returns only after a failure, with the errors of workload_start(). */
int workload_execute(const struct workload_request *request, struct error *error);

/* Returns a command as records and snapshots have it, as a new array. */
json_t *workload_command_json(const char *const *command);

/* Fills in the pids and the start time of a workload after the supervisor has started its first
 * process. */
int workload_describe(const struct supervisor *supervisor, const struct supervisor_begun *begun,
                      struct workload *workload, struct error *error);

/* The name of a kind of standard I/O: "log", "pty" or "inherit". stdio_parse() returns 0 or
 * -EINVAL. */
const char *stdio_name(enum stdio_kind kind);
int stdio_parse(const char *name, enum stdio_kind *ret_kind);
