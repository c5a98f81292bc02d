/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps clients from a TCP port of a workload that descends from this process. To them, the port is
 * closed. Two kinds of connections pass: those that this process and its descendants open, as hooks
 * do and as SGLang does for its own warm-up, and those to another program that listens on the port.
 * In the network of a pod, the processes of one container and of the agent take the place of the
 * descendants (pod-processes.h).
 *
 * No rule of the kernel can distinguish these. So a table of nftables hands the first packet of
 * each connection to this process (NFQUEUE). The table belongs to a socket, and ends with it, also
 * if this process is killed.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"

enum { PORT_GATE_WAITING_MAXIMUM = 64, PORT_GATE_FOREIGN_MAXIMUM = 64 };

struct port_gate {
    int packets; /* -1: the gate is open */
    int table;
    pid_t container; /* a process of the workload, if that is in a pod; the caller sets it */
    uint16_t port, queue;
    /* Packets that are refused at that time, unless the gate opens before. To judge one takes
     * milliseconds, so clients that try again at once would take a processor from the workload. */
    uint32_t waiting[PORT_GATE_WAITING_MAXIMUM];
    size_t waiting_count;
    uint64_t refusal_usec;
    uint64_t foreign[PORT_GATE_FOREIGN_MAXIMUM]; /* inodes of other programs' listeners */
    size_t foreign_count;
    /* A client of such a program has passed while the workload listened at the same address
     * (SO_REUSEPORT). The kernel may have given it to either. */
    bool has_leaked;
};

#define PORT_GATE_INIT ((struct port_gate){.packets = -1, .table = -1})

/* Closes the gate for this port instead of any earlier one. "source-no-gate" */
int port_gate_close(struct port_gate *gate, uint16_t port, struct error *error);

/* Admits or refuses connections. Call it when `packets` is readable, and after the time of
 * port_gate_timeout(), which is for poll(2). */
void port_gate_answer(struct port_gate *gate);
int port_gate_timeout(const struct port_gate *gate);

/* Admits all connections from now on. */
void port_gate_open(struct port_gate *gate);

/* Whether a process of the tree of `root` listens on a TCP port. */
bool tree_listens_on(pid_t root, uint16_t port);
