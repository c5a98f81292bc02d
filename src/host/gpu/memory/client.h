/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client of the preload library in another process (host/gpu/memory/protocol.h).
 *
 * Codes: "gpu-memory-unreachable" (the process has the library, but it does not answer),
 * "gpu-memory-busy" (threads did not leave the driver in time), "checkpoint-running" (another
 * client is saving the process), "gpu-memory-failed".
 */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "host/gpu/memory/protocol.h"

struct gpumem_client {
    pid_t pid;
    int socket;   /* owned */
    pid_t thread; /* thread of the library's service, in the pid namespace of this process */
};

/* Whether a process has imported device memory, so that the driver alone can't restore it. Works
 * for stopped processes, too. */
bool gpumem_has_imported(pid_t pid);

/* Connects to the service of a process. Returns -ENODATA without a message if the process has no
 * service, because it has no memory that could leave it. */
int gpumem_connect(pid_t pid, struct gpumem_client *ret_client, struct error *error);
void gpumem_disconnect(struct gpumem_client *client);

/* Whether the thread of the service is stopped, by a signal or a tracer, and can't answer. */
bool gpumem_is_stopped(const struct gpumem_client *client);

/* Sets the id that this process, and each process that it forks from now on, sends as `client`. */
void gpumem_set_client_id(uint32_t id);
uint32_t gpumem_client_id(void);

/* Requests one step. `vault`: sent with GPUMEM_TAKE_BACK (borrowed; -1: none). `ret_vault`:
 * received with GPUMEM_HAND_OVER (the caller closes it; may be NULL). `timeout_msec`: for the step
 * itself; the reply may take a little longer. For GPUMEM_ADMIT it is the number of calls.
 * `ret_reply` may be NULL. */
int gpumem_do(const struct gpumem_client *client, enum gpumem_step step, unsigned timeout_msec,
              int vault, int *ret_vault, struct gpumem_reply *ret_reply, struct error *error);
