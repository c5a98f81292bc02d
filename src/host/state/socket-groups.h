/* SPDX-License-Identifier: Apache-2.0 */
/* The multicast groups that a socket has joined (IP_ADD_MEMBERSHIP and MCAST_JOIN_GROUP in ip(7)).
 * CRIU does not save them, and without them a restored socket receives no multicast. */
#pragma once

#include <jansson.h>
#include <net/if.h>
#include <netinet/in.h>
#include <sys/types.h>

#include "base/basic/error.h"

/* A group that any socket of a network namespace has joined. */
struct multicast_group {
    int family, interface;
    char name[IFNAMSIZ]; /* name of the interface */
    struct in6_addr address;
};

struct multicast_groups {
    struct multicast_group *list;
    size_t count;
};

/* Reads the groups of the network namespace of a process. Returns 0 or -ENOMEM. The caller frees
 * the result with multicast_groups_done(). */
int multicast_groups_read(pid_t pid, struct multicast_groups *ret);
void multicast_groups_done(struct multicast_groups *groups);

/* Appends {"group", "interface"} to `list` for each of the `groups` that the socket `fd` has
 * joined. Returns -EOPNOTSUPP if the socket filters by source, which is not saved. */
int socket_groups_read(int fd, int family, const struct multicast_groups *groups, json_t *list);

/* Joins the groups again. Error: "socket-option", with the group that can't be joined. */
int socket_groups_join(int fd, const json_t *groups, struct error *error);
