/* SPDX-License-Identifier: Apache-2.0 */
/* Reserves ports in the network namespace of this process during a restore. */
#pragma once

#include "host/criu/sockets/rewrite.h"

struct port_reservation {
    int *sockets;
    size_t count;
};

#define PORT_RESERVATION_INIT ((struct port_reservation){0})

/* A port_reserve_function (rewrite.h); `context` is a struct port_reservation. Call it in the
 * network namespace of the restore. */
int port_reservation_add(const struct port_request *request, uint16_t *ret_port, void *context);

/* Releases all reserved ports. Call it when CRIU has answered. */
void port_reservation_done(struct port_reservation *reservation);
