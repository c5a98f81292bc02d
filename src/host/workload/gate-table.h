/* SPDX-License-Identifier: Apache-2.0 */
/* The table of nftables behind port-gate.h. It sends the first packet of each TCP connection to a
 * port into a queue, and rejects one that returns from there with a mark. */
#pragma once

#include <stdint.h>

enum { GATE_REFUSED_MARK = 0x53540000 }; /* without the bits that kube-proxy uses */

/* The table ends with `socket`, which is from netfilter_open(). Returns 0 or a negative errno. */
int gate_table_create(int socket, uint16_t port, uint16_t queue);
