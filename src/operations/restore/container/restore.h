/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restores a snapshot of a container into another running container, the target. It has the same
 * image, and its command only sleeps. The restored processes get the target's network, host name,
 * volumes, devices and control groups. They have a pid namespace below the target's own, so they
 * keep their ids. Either all of them run at the end, or none exists.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "operations/restore/restore.h"

struct snapshot;

struct container_restore_request {
    struct restore_options options;
    pid_t target;                        /* first process of the target */
    const char *image;                   /* of the target, as its user wrote it; NULL: unknown */
    const char *image_digest, *image_id; /* of the target's image; NULL: unknown */
    bool any_image;                      /* it may be another than the snapshot's */
    bool any_files;     /* files of its volumes may have changed since the checkpoint */
    bool append_output; /* its output files may have changed, and are continued at their end */
    bool any_volumes;   /* the target may lack volumes in which no file was open */
    bool own;           /* the target is the container that we run in (host/container/own.h) */
    bool waits;         /* the target waits for an agent, and must still do so */
    /* path of a file in the target that says "restored" before any restored process runs; or
     * NULL */
    const char *marker;
    /* A further check whether the snapshot fits, before anything is changed; or NULL. */
    int (*check)(void *context, const struct snapshot *snapshot, struct error *error);
    void *check_context;
    /* An open file that the caller has locked with flock(2); NULL: none. It is not empty from the
     * first change to the target's files until the restore has succeeded or is completely undone.
     * The lock lasts until then, also if this process is killed. */
    const int *progress_file;
};

struct container_restore_result {
    pid_t pid;       /* pid of the first restored process in the machine's pid namespace */
    pid_t inner_pid; /* its pid in the target's pid namespace */
    char *reference; /* ID@VERSION */
    json_t *helper;  /* the output of nsrestore */
    double seconds;
    json_t *phases;
    json_t *manifest; /* as in struct restore_result */
};

/* Restores a snapshot into a container. The caller frees `ret_result` with
 * container_restore_result_done(). Errors: "snapshot-…", "not-a-container", "target-…", "mount-…",
 * "criu-…", "cuda-…" and others. */
int container_restore_run(const struct container_restore_request *request,
                          struct container_restore_result *ret_result, struct error *error);

/* The same into a copy of the container whose first process is `source`, up to the moment before
 * the processes would run (operations/restore/rehearsal.h). Then undoes it. */
int container_restore_rehearse(const struct container_restore_request *request, pid_t source,
                               struct error *error);

void container_restore_result_done(struct container_restore_result *result);
