/* SPDX-License-Identifier: Apache-2.0 */
/* The connections that an engine keeps after it has asked the model hub. Their library opens new
 * ones when it needs them. Only the remote port tells them from others. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/proc/sockets.h"
#include "host/action/action.h"

/* Returns the port of the hub, or of the proxy by which the target reaches it. */
uint16_t hub_port_of(const struct hook_target *target);

/* Whether a TCP connection leads to that port, and has no data on its way. Unless the target names
 * a hub or a proxy, its address must be a public one. */
bool hub_connection_is_idle(const struct hook_target *target, const struct socket_entry *entry);
