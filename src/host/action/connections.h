/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Follows the connections of an action until the workload has closed its ends of them. A checkpoint
 * may follow at once, and a connection that is open or waits to be accepted would disturb it.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum { HOOK_CONNECTIONS_MAXIMUM = 64 };

struct hook_connections {
    pid_t root; /* of the workload */
    size_t count;
    /* Our end stays open until the workload has accepted the connection, because the other end is
     * found through it. From then on it is -1, and the inode of the other end is known. */
    int fds[HOOK_CONNECTIONS_MAXIMUM];
    uint64_t inodes[HOOK_CONNECTIONS_MAXIMUM];
};

/* Returns whether another connection can be added. If not, the workload accepts or closes none. */
bool hook_connections_have_room(struct hook_connections *connections);

/* Takes over our end of a connection that is no longer needed, and ends the connection. */
void hook_connections_add(struct hook_connections *connections, int fd);

/* Waits until the workload has closed all connections, the time `until` has come (clock_now_usec),
 * or the program is interrupted. Then closes what is left of ours. */
void hook_connections_finish(struct hook_connections *connections, uint64_t until);
