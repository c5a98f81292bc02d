/* SPDX-License-Identifier: Apache-2.0 */
/* Messages between a group's owner, the broker and its leaves (base/basic/ipc.h). All are forked
 * from the same program and not executed, so layouts and numbers need no versions. */
#pragma once

#include <stdint.h>

#include "host/gpu/driver/device-path.h"

enum worker_step {
    /* Steps for processes. The owner asks the broker, and the broker asks the leaves. */
    STEP_INSPECT = 1, /* the answer has the processes that have a path */
    STEP_STATES,      /* the answer has the driver's state instead of the thread */
    STEP_ADMIT_CALLS, /* request and answer have `values` (device-path.h) instead of the thread */
    STEP_QUIESCE,
    STEP_GET_MEMORY_FD,   /* for one process: the answer has the descriptor of its memory */
    STEP_CONFIRM_RECEIPT, /* the owner has received that descriptor */
    STEP_HAND_BACK,       /* for one process: `directory` is a descriptor of memory */
    STEP_SAVE,
    STEP_LOAD,
    STEP_RESUME,
    STEP_ABORT,

    /* Steps for the broker alone. */
    STEP_START, /* loads the driver */
    /* Sets the mark: the file `text` in `directory`; broker and keeper have a duplicate of the
     * latter. */
    STEP_MARK,
    STEP_PLUGIN_DUMP,
    STEP_PLUGIN_RESTORE,
    STEP_PLUGIN_RESULT,
    STEP_COMMIT,

    /* Steps for a leaf or the keeper alone. */
    STEP_RELEASE, /* the process has ended: releases what was kept for it */
    STEP_KEEP,    /* for the keeper: `directory` is a descriptor of memory */
    STEP_PREPARE, /* before a load: checks and starts what does not need the processes */
    STEP_DETACH,  /* the owner is gone: output goes to /dev/null */
};

enum {
    WORKER_PROCESSES_MAX = 8192, /* in one message */
    WORKER_TEXT_MAX = 8192,
};

struct worker_request {
    enum worker_step step;
    const struct cuda_process *processes;
    size_t count;
    unsigned timeout_msec;
    const char *text; /* a device map or the name of a mark; NULL: none */
    int directory;    /* directory of the snapshot, unless the step says otherwise; -1: none */
};

struct worker_answer {
    struct cuda_process *processes;
    size_t count;
    double seconds; /* time in the vendor's library */
    int fd;         /* -1: none */
};

/* Size of the longest message, in bytes. Receivers allocate as much. */
size_t worker_message_space(void);

/* Returns 0 or a negative errno. -EPIPE: the peer has ended; -E2BIG: too many processes or GPUs. */
int worker_request_send(int socket, const struct worker_request *request);

/* Waits for a request, up to `timeout_msec` (base/basic/ipc.h). The pointers in `ret_request` lead
 * into `space`; the caller closes the directory. Returns 0, -EAGAIN when the time is over, -EPIPE
 * when the peer has ended, or -EBADMSG. */
int worker_request_receive(int socket, void *space, int timeout_msec,
                           struct worker_request *ret_request);

/* Sends an answer. `answer` may be NULL. `error` belongs to a negative `result`. Returns like
 * worker_request_send(). */
int worker_answer_send(int socket, int result, const struct worker_answer *answer,
                       const struct error *error);

/* Waits for an answer. `ret_result` is its result; `error` is set if that is negative. The
 * processes are in `space`; the caller closes the descriptor. Returns like
 * worker_request_receive(). */
int worker_answer_receive(int socket, void *space, int timeout_msec, int *ret_result,
                          struct worker_answer *ret_answer, struct error *error);
