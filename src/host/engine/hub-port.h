/* SPDX-License-Identifier: Apache-2.0 */
/* The connections that an engine keeps after it has asked the model hub. Their library opens new
 * ones when it needs them. Only the remote port tells them from others. */
#pragma once

#include <stdint.h>

#include "host/action/action.h"

/* Returns the port of the hub, or of the proxy by which the target reaches it. */
uint16_t hub_port_of(const struct hook_target *target);
