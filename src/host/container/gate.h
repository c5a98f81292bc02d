/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps programs from starting in a container while its own processes are stopped (stop-threads.h).
 *
 * A container runtime may bring a new process into the container at any time, for a probe or
 * `kubectl exec`, and that process runs a file of the container. With fanotify(7) the kernel asks
 * this program for permission before it starts one. The new process waits until it gets an answer.
 * The kernel permits everything once the last descriptor of the gate is closed, also when this
 * process dies.
 *
 * The kernel asks about whole mounts. A process of the container may have an open file of the host,
 * and then the kernel also asks about programs of the host. Those are permitted at once.
 */
#pragma once

#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"

/* Creates a gate and returns its descriptor. Programs wait for as long as any process has it open.
 * Error: "target-open". */
int container_gate_create(struct error *error);

/* Blocks programs in all mounts that a process sees. `process` is a descriptor of its /proc/<pid>.
 * Error: "target-open". */
int container_gate_block_mounts(int gate, int process, struct error *error);

/* Blocks programs that can only be reached through a link of the process, such as /proc/<pid>/fd/5
 * for a file in memory. Error: "target-open". */
int container_gate_block_links(int gate, int process, struct error *error);

/* Which processes have to wait. */
struct exec_gate_rule {
    uint64_t pid_namespace; /* inode of the container's pid namespace: processes in it and below it
                               wait, */
    /* except for descendants of this process in that same namespace (nsrestore, which starts
     * CRIU) */
    pid_t helper;
};

/* Answers the kernel until this process ends: permits all processes that need not wait. Each
 * process that waits keeps a descriptor of this process open. */
void container_gate_answer(int gate, const struct exec_gate_rule *rule);
