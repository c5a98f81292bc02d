/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leaf processes: children that run threads or load libraries of a vendor. Other processes of this
 * project must stay without threads, because they fork, enter namespaces or are dumped by CRIU. A
 * leaf does none of that.
 */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

#include "base/basic/error.h"

struct leaf {
    pid_t pid;
    int socket; /* SOCK_SEQPACKET to the child; owned */
};

#define LEAF_INIT ((struct leaf){.pid = -1, .socket = -1})

enum leaf_life {
    LEAF_DIES_WITH_PARENT, /* gets SIGKILL when this process ends (PR_SET_PDEATHSIG) */
    /* Has a session of its own, and has to watch the socket: it closes when this process ends. */
    LEAF_OUTLIVES_PARENT,
};

/* Forks a child that runs `work(socket, context)` and exits with its result (0..255). "system". */
int leaf_start(int (*work)(int socket, void *context), void *context, enum leaf_life life,
               struct leaf *ret_leaf, struct error *error);

/* While this is set, new leaves get a higher nice value, for work beside a running server. They
 * stay in their session and control group, so that counts only against the processes there
 * (sched(7)): if they yielded to the whole machine, they would starve on a busy one. */
void leaf_set_yielding(bool yields);

/* For a leaf: if memory runs out, the kernel kills it before any other process. */
void leaf_offer_to_oom_killer(void);

/* Closes the socket and waits for the child to end. Returns its exit status, or a negative errno
 * (-ECHILD: a signal ended the child). */
int leaf_finish(struct leaf *leaf);

/* Closes the socket, and kills and reaps the child if it still runs. For CLEANUP. */
void leaf_done(struct leaf *leaf);

/* Like leaf_done(), for a child that may be waiting for a disk, which SIGKILL does not interrupt.
 * If it does not end at once, it is not reaped. Such a child has to close the descriptors that it
 * has inherited (fd_close_others()), or they stay open until the disk responds. */
void leaf_abandon(struct leaf *leaf);

/* Prepares a process that outlives its owner's terminal. Closes all descriptors but the standard
 * ones and `*socket`, which may get another number. Resets all signals to their default, and
 * ignores those that users send to end a program. */
void leaf_isolate(int *socket, const char *name);
