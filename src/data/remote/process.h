/* SPDX-License-Identifier: Apache-2.0 */
/* The child process, as the other files of this folder need it. */
#pragma once

#include <stddef.h>
#include <sys/types.h>
#include <sys/uio.h>

#include "data/remote/protocol.h"

struct transfer {
    char *url;
    enum location_kind kind;
    pid_t owner, child, monitor;
    int control;
    struct shared_totals *totals;
    unsigned grace_seconds;
};

/* Maps new shared memory, whose size nobody can change. Returns its descriptor, or a negative
 * errno. */
int shared_memory_new(const char *name, size_t bytes, int protection, void **ret_memory);

/* Sends a message to the child, and waits for room in the socket if it has to. Returns 0 or a
 * negative errno; -ETIMEDOUT: the child does not read. */
int transfer_send(int socket, const void *body, size_t length, const int *fds, size_t fd_count);

/* Records "transfer-died" for the errno with which a socket of the child has failed. */
int transfer_explain_loss(const struct transfer *transfer, int number, struct error *error);
