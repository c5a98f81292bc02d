/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/socket-groups.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/proc/parse.h"

enum { TABLE_MAXIMUM = 16 << 20 };

static int option_level_of_family(int family)
{
    return family == AF_INET6 ? IPPROTO_IPV6 : IPPROTO_IP;
}

static struct sockaddr_storage make_socket_address(int family, const void *bytes)
{
    struct sockaddr_storage address = {.ss_family = (sa_family_t)family};

    if (family == AF_INET6)
        memcpy(&((struct sockaddr_in6 *)&address)->sin6_addr, bytes, sizeof(struct in6_addr));
    else
        memcpy(&((struct sockaddr_in *)&address)->sin_addr, bytes, sizeof(struct in_addr));
    return address;
}

static int add_group(struct multicast_groups *groups, const struct multicast_group *group)
{
    if (ARRAY_GROW(groups->list, groups->count) < 0)
        return -ENOMEM;
    groups->list[groups->count++] = *group;
    return 0;
}

/* An interface has a line such as "1 lo : 1 V3", followed by a line such as " 010000E0 1 0:00000000
 * 0" for each group. The address is in the byte order of the machine. */
static int parse_igmp(char *table, struct multicast_groups *groups)
{
    struct multicast_group group = {.family = AF_INET};
    char *cursor = table, *line;
    int r = 0;

    (void)parse_line(&cursor); /* skips the heading */
    while (r == 0 && (line = parse_line(&cursor))) {
        if (*line != '\t' && *line != ' ') {
            group.interface = (int)strtol(line, &line, 10);
            (void)sscanf(line, " %15s", group.name);
        } else {
            uint32_t address = (uint32_t)strtoul(line, NULL, 16);

            memcpy(&group.address, &address, sizeof address);
            r = add_group(groups, &group);
        }
    }
    return r;
}

/* Each group has a line such as "1 lo ff020000000000000000000000000001 1 0000000C 0". */
static int parse_igmp6(char *table, struct multicast_groups *groups)
{
    char *cursor = table, *line, digits[33];
    int r = 0;

    while (r == 0 && (line = parse_line(&cursor))) {
        struct multicast_group group = {.family = AF_INET6};

        group.interface = (int)strtol(line, &line, 10);
        if (sscanf(line, " %15s %32s", group.name, digits) != 2 || strlen(digits) != 32)
            continue;
        for (size_t i = 0; i < sizeof group.address; i++) {
            const char byte[] = {digits[2 * i], digits[2 * i + 1], 0};

            group.address.s6_addr[i] = (uint8_t)strtoul(byte, NULL, 16);
        }
        r = add_group(groups, &group);
    }
    return r;
}

int multicast_groups_read(pid_t pid, struct multicast_groups *ret)
{
    static const struct {
        const char *name;
        int (*parse)(char *table, struct multicast_groups *groups);
    } tables[] = {{"igmp", parse_igmp}, {"igmp6", parse_igmp6}};
    struct multicast_groups groups = {0};
    int r = 0;

    for (size_t i = 0; r == 0 && i < sizeof tables / sizeof tables[0]; i++) {
        CLEANUP(free_ptr) char *path = text_format("/proc/%d/net/%s", (int)pid, tables[i].name);
        CLEANUP(free_ptr) char *table = NULL;

        if (file_read(AT_FDCWD, path, TABLE_MAXIMUM, &table, NULL) == 0)
            r = tables[i].parse(table, &groups);
    }
    if (r < 0)
        multicast_groups_done(&groups);
    else
        *ret = groups;
    return r;
}

void multicast_groups_done(struct multicast_groups *groups)
{
    free(groups->list);
    *groups = (struct multicast_groups){0};
}

int socket_groups_read(int fd, int family, const struct multicast_groups *groups, json_t *list)
{
    for (size_t i = 0; i < groups->count; i++) {
        const struct multicast_group *group = &groups->list[i];
        struct group_filter filter = {.gf_interface = (uint32_t)group->interface,
                                      .gf_group =
                                          make_socket_address(group->family, &group->address)};
        socklen_t length = sizeof filter;
        char text[INET6_ADDRSTRLEN];

        /* The kernel doesn't list the groups of a socket. But MCAST_MSFILTER fails for a group that
         * the socket has not joined, so this tries every group of the namespace. */
        if ((group->family == AF_INET6 && family == AF_INET) ||
            getsockopt(fd, option_level_of_family(group->family), MCAST_MSFILTER, &filter,
                       &length) < 0)
            continue;
        /* A restore only creates plain memberships, which are filters that exclude no source. */
        if (filter.gf_numsrc > 0 || filter.gf_fmode != MCAST_EXCLUDE)
            return -EOPNOTSUPP;
        (void)inet_ntop(group->family, &group->address, text, sizeof text);
        (void)json_array_append_new(list,
                                    json_build("{ss ss}", "group", text, "interface", group->name));
    }
    return 0;
}

static int join_multicast_group(int fd, const char *group, const char *interface)
{
    int family = strchr(group, ':') ? AF_INET6 : AF_INET;
    struct group_req request = {0};
    struct ifreq device = {0};
    struct in6_addr bytes;

    if (inet_pton(family, group, &bytes) != 1 || strlen(interface) >= sizeof device.ifr_name)
        return -EBADMSG;
    /* Interfaces may have other numbers now. The ioctl looks the name up in the network namespace
     * of the socket. */
    memcpy(device.ifr_name, interface, strlen(interface));
    if (ioctl(fd, SIOCGIFINDEX, &device) < 0)
        return -errno;
    request.gr_interface = (uint32_t)device.ifr_ifindex;
    request.gr_group = make_socket_address(family, &bytes);
    return setsockopt(fd, option_level_of_family(family), MCAST_JOIN_GROUP, &request,
                      sizeof request) < 0
               ? -errno
               : 0;
}

int socket_groups_join(int fd, const json_t *groups, struct error *error)
{
    for (size_t i = 0; i < json_array_size(groups); i++) {
        const json_t *entry = json_array_get(groups, i);
        const char *group = json_member_text(entry, "group");
        const char *interface = json_member_text(entry, "interface");
        int r = join_multicast_group(fd, group, interface);

        if (r < 0)
            return error_set(error, "socket-option", r, "Can't join the group %s on %s", group,
                             interface);
    }
    return 0;
}
