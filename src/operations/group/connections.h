/* SPDX-License-Identifier: Apache-2.0 */
/* TCP connections between the members of a group. Both ends are saved, so they can continue. */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"

/* Lists the established connections in CRIU's images whose other end is not there. Returns a new
 * object: {"LOCAL REMOTE": {"peer": "REMOTE LOCAL", "inode", "address": that of REMOTE,
 * "acknowledged", "sent", "received": sequence numbers}}. `ret_count` also counts connections in
 * other states. "socket-image". */
int group_connections_list(int images, json_t **ret_ends, size_t *ret_count, struct error *error);

/* Takes the lists of all members, by rank, and returns a new array with the connections of one of
 * them to others: [{"inode", "address", "member"}]. "group-connection": the two ends of a
 * connection were saved in states that don't fit. */
int group_connections_match(const json_t *lists, unsigned rank, json_t **ret_connections,
                            struct error *error);
