/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Accepts connections only from processes that CRIU traces.
 *
 * CRIU talks with its helper code in each saved process over a socket in the network namespace of
 * that process. The containers of a pod share one network namespace, so other processes can see the
 * socket and connect to it. CRIU would accept the first connection and send its log there. A full
 * queue of such connections would keep CRIU's helper waiting for ever.
 *
 * So this file replaces listen() and accept(). It closes all other connections, also while CRIU
 * waits for its helper to connect.
 */
#pragma once

#include <time.h>

/* Called before CRIU waits for a futex. Closes unexpected connections, and returns the timeout to
 * use: a short one while there are sockets to look after. CRIU continues to wait when it has
 * passed. */
const struct timespec *peers_before_wait(int operation, const struct timespec *timeout);
