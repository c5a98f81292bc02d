/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps clients from a TCP port of a workload that descends from this process. To them, the port is
 * closed. Two kinds of connections pass: those that this process and its descendants open, as hooks
 * do and as SGLang does for its own warm-up, and those to another program that listens on the port.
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

struct port_gate {
    int packets; /* readable when port_gate_answer() has work; -1: the gate is open */
    int table;
    uint16_t port, queue;
};

#define PORT_GATE_INIT ((struct port_gate){.packets = -1, .table = -1})

/* Closes the gate for this port instead of any earlier one. "source-no-gate" */
int port_gate_close(struct port_gate *gate, uint16_t port, struct error *error);

/* Admits or refuses the connections that wait. */
void port_gate_answer(const struct port_gate *gate);

/* Admits all connections from now on. */
void port_gate_open(struct port_gate *gate);

/* Whether a process of the tree of `root` listens on a TCP port. */
bool tree_listens_on(pid_t root, uint16_t port);
