/* SPDX-License-Identifier: Apache-2.0 */
/* A leaf of the broker is a process that loads the vendor's driver library and works for one device
 * path and one GPU. So the processes of different GPUs are moved at the same time. If the leaf
 * crashes, or a call never returns, the broker notices, and no other process is affected. */
#pragma once

#include <stdbool.h>

#include "base/basic/leaf.h"
#include "host/gpu/worker/message.h"

/* The main function of a leaf. It returns when the broker has ended. `context`: unused. */
int device_leaf_serve(int socket, void *context);

struct device_leaf {
    unsigned path, gpu; /* path and GPU of its processes */
    struct leaf process;
    bool started;
    bool dead; /* it has ended by itself */
};

struct device_leaves {
    struct device_leaf *leaves;
    size_t count;
    void *space;
};

void device_leaves_init(struct device_leaves *leaves);
void device_leaves_done(struct device_leaves *leaves);

/*
 * Takes one step for all processes of a request, each in its leaf. It is started in all leaves, and
 * then waited for, however long the driver takes. If it fails in one leaf, the step `inverse` (0:
 * none) is taken in the others. Leaves are started when they are needed. One that has died is only
 * started again for STEP_ABORT; otherwise the step fails with "cuda-worker-died". `ret_answer` (may
 * be NULL) gets the processes of all answers, in the order of the request; the caller frees them.
 */
int device_leaves_do(struct device_leaves *leaves, const struct worker_request *request,
                     enum worker_step inverse, struct worker_answer *ret_answer,
                     struct error *error);

/* Finds out which processes have device memory, and the path of each. The caller frees the
 * processes of the answer. */
int device_leaves_inspect(struct device_leaves *leaves, const struct cuda_process *processes,
                          size_t count, struct worker_answer *ret_answer, struct error *error);

/* Starts the leaf of the staged path, and so finds out whether there is a driver. */
int device_leaves_start(struct device_leaves *leaves, struct error *error);

/* Lets all leaves write their messages to /dev/null, because the owner is gone. */
void device_leaves_detach(struct device_leaves *leaves);
