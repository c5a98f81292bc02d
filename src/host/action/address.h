/* SPDX-License-Identifier: Apache-2.0 */
/* Connects to a socket at which the workload itself listens, and to nothing else. */
#pragma once

#include <netinet/in.h>

#include "host/action/attempt.h"

struct hook_address {
    const char *socket;   /* the name of a unix socket, borrowed from the attempt; NULL: TCP */
    struct in6_addr host; /* IPv4 is mapped to IPv6 */
    uint16_t port;
};

/* Finds the address for the request of an attempt. "hook-address", "process-gone",
 * "process-unreadable" */
int hook_address_find(const struct hook_attempt *attempt, struct hook_address *ret_address,
                      struct error *error);

/* Returns the host and port for a URL. The caller frees the text. */
char *hook_address_text(const struct hook_address *address);

/* Connects as the workload would. The socket does not block; the caller closes it. "hook-address",
 * and the errors of hook_step_run() and workload_enter(). */
int hook_address_connect(const struct hook_attempt *attempt, const struct hook_address *address,
                         int *ret_fd, struct error *error);

/* Whether the action has a TCP port on which nobody listens. This costs little. */
bool hook_address_is_silent(const struct hook_attempt *attempt);
