/* SPDX-License-Identifier: Apache-2.0 */
/* The steps of network_rewrite(), in their order. Each changes `saved` and updates `summary`. */
#pragma once

#include "host/criu/sockets/image.h"
#include "host/criu/sockets/rewrite.h"

/* Gives the sockets their new addresses. Fails when the target lacks one. */
int network_move_addresses(struct saved_sockets *saved, const struct network_plan *plan,
                           struct network_summary *summary, struct error *error);

/* Checks that the ports of listeners are free in the target, and gives free ports to connections
 * inside the tree. */
int network_exchange_ports(struct saved_sockets *saved, const struct network_plan *plan,
                           struct network_summary *summary, struct error *error);

/* Closes connections whose peer is not restored, and writes their streams to `output`. */
int network_close_foreign(struct saved_sockets *saved, int images, int output,
                          const struct network_plan *plan, struct network_summary *summary,
                          struct error *error);

/* Renames unix sockets whose names the kernel has chosen. */
int network_rename_unix(struct saved_sockets *saved, const struct network_plan *plan,
                        struct network_summary *summary, struct error *error);
