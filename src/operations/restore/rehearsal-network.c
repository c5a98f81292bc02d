/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates a network namespace that looks like another one but has no connection: interfaces with
 * the same names, numbers and addresses, and a default route through each. See rtnetlink(7) for the
 * messages.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <ifaddrs.h>
#include <linux/if_link.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/namespaces.h"
#include "operations/restore/rehearsal.h"

enum { LOOPBACK = 1, INTERFACES_MAXIMUM = 64 };

struct netlink_request {
    struct nlmsghdr header;
    union {
        struct ifinfomsg link;
        struct ifaddrmsg address;
        struct rtmsg route;
    };
    char attributes[256];
};

/* `size` is that of the structure that follows the header for this type. */
static struct netlink_request request_new(unsigned short type, size_t size)
{
    return (struct netlink_request){
        .header = {.nlmsg_len = (uint32_t)NLMSG_LENGTH(size),
                   .nlmsg_type = type,
                   .nlmsg_flags = NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL}};
}

static struct rtattr *attribute_add(struct netlink_request *request, unsigned short type,
                                    const void *data, size_t length)
{
    size_t end = NLMSG_ALIGN(request->header.nlmsg_len);
    struct rtattr *attribute = (struct rtattr *)(void *)((char *)request + end);

    attribute->rta_type = type;
    attribute->rta_len = (unsigned short)RTA_LENGTH(length);
    if (length > 0)
        (void)memcpy(RTA_DATA(attribute), data, length);
    request->header.nlmsg_len = (uint32_t)(end + RTA_ALIGN(attribute->rta_len));
    return attribute;
}

static int request_send(int socket, const struct netlink_request *request)
{
    struct {
        struct nlmsghdr header;
        struct nlmsgerr answer;
        char rest[1024];
    } reply;

    if (send(socket, request, request->header.nlmsg_len, 0) < 0 ||
        recv(socket, &reply, sizeof reply, 0) < 0)
        return -errno;
    return reply.header.nlmsg_type == NLMSG_ERROR ? reply.answer.error : -EPROTO;
}

/* Any interface that needs no hardware will do, but a kernel may lack either of these kinds. */
static int add_interface(int socket, const char *name, int number)
{
    static const char *const kinds[] = {"dummy", "bridge"};
    int r = -EOPNOTSUPP;

    for (size_t i = 0; r == -EOPNOTSUPP && i < sizeof kinds / sizeof kinds[0]; i++) {
        struct netlink_request request = request_new(RTM_NEWLINK, sizeof request.link);
        struct rtattr *kind;

        request.link.ifi_index = number;
        request.link.ifi_flags = request.link.ifi_change = IFF_UP;
        (void)attribute_add(&request, IFLA_IFNAME, name, strlen(name) + 1);
        kind = attribute_add(&request, IFLA_LINKINFO, NULL, 0);
        (void)attribute_add(&request, IFLA_INFO_KIND, kinds[i], strlen(kinds[i]) + 1);
        kind->rta_len =
            (unsigned short)((char *)&request + request.header.nlmsg_len - (char *)kind);
        r = request_send(socket, &request);
    }
    return r;
}

static int raise_loopback(int socket)
{
    struct netlink_request request = request_new(RTM_NEWLINK, sizeof request.link);

    request.header.nlmsg_flags = NLM_F_REQUEST | NLM_F_ACK;
    request.link.ifi_index = LOOPBACK;
    request.link.ifi_flags = request.link.ifi_change = IFF_UP;
    return request_send(socket, &request);
}

static int add_interface_address(int socket, const struct sockaddr *address, int interface)
{
    struct netlink_request request = request_new(RTM_NEWADDR, sizeof request.address);
    bool old = address->sa_family == AF_INET;
    const void *bytes = old ? (const void *)&((const struct sockaddr_in *)address)->sin_addr
                            : &((const struct sockaddr_in6 *)address)->sin6_addr;
    size_t length = old ? sizeof(struct in_addr) : sizeof(struct in6_addr);

    request.address.ifa_family = (unsigned char)address->sa_family;
    request.address.ifa_prefixlen = (unsigned char)(length * 8);
    /* The kernel would otherwise first check that no other machine has the address, and let no
     * socket use it meanwhile. */
    request.address.ifa_flags = old ? 0 : IFA_F_NODAD;
    request.address.ifa_index = (unsigned)interface;
    (void)attribute_add(&request, IFA_LOCAL, bytes, length);
    (void)attribute_add(&request, IFA_ADDRESS, bytes, length);
    return request_send(socket, &request);
}

static int add_route(int socket, unsigned char family, int interface)
{
    struct netlink_request request = request_new(RTM_NEWROUTE, sizeof request.route);
    uint32_t number = (uint32_t)interface;

    request.route = (struct rtmsg){.rtm_family = family,
                                   .rtm_table = RT_TABLE_MAIN,
                                   .rtm_protocol = RTPROT_STATIC,
                                   .rtm_scope = RT_SCOPE_LINK,
                                   .rtm_type = RTN_UNICAST};
    (void)attribute_add(&request, RTA_OIF, &number, sizeof number);
    /* The kernel refuses a second default route with the same priority. */
    (void)attribute_add(&request, RTA_PRIORITY, &number, sizeof number);
    /* CRIU only restores connections whose peer has a route. */
    return request_send(socket, &request);
}

struct interface {
    char name[IF_NAMESIZE];
    int number; /* in the original network */
    int copy;   /* in the new one: the same number, or the loopback device */
};

struct rehearsal_network {
    struct ifaddrs *addresses;
    struct interface interfaces[INTERFACES_MAXIMUM]; /* interfaces with an address */
    size_t count;
};

static bool has_address(const struct ifaddrs *entry)
{
    return entry->ifa_addr &&
           (entry->ifa_addr->sa_family == AF_INET || entry->ifa_addr->sa_family == AF_INET6);
}

static struct interface *find_interface(struct rehearsal_network *network, const char *name)
{
    for (size_t i = 0; i < network->count; i++) {
        if (text_equal(network->interfaces[i].name, name))
            return &network->interfaces[i];
    }
    return NULL;
}

/* Reads interfaces and addresses of the current network namespace. */
static int read_network(struct rehearsal_network *network)
{
    if (getifaddrs(&network->addresses) < 0)
        return -errno;
    for (const struct ifaddrs *entry = network->addresses; entry; entry = entry->ifa_next) {
        struct interface *interface = &network->interfaces[network->count];

        if (!has_address(entry) || find_interface(network, entry->ifa_name) ||
            network->count == INTERFACES_MAXIMUM)
            continue;
        (void)snprintf(interface->name, sizeof interface->name, "%s", entry->ifa_name);
        interface->number = (int)if_nametoindex(entry->ifa_name);
        interface->copy = LOOPBACK;
        network->count++;
    }
    return 0;
}

static int build_network(int socket, struct rehearsal_network *network)
{
    int r = raise_loopback(socket);

    for (size_t i = 0; r == 0 && i < network->count; i++) {
        struct interface *interface = &network->interfaces[i];

        if (interface->number != LOOPBACK &&
            add_interface(socket, interface->name, interface->number) == 0)
            interface->copy = interface->number;
    }
    for (const struct ifaddrs *entry = network->addresses; r == 0 && entry;
         entry = entry->ifa_next) {
        const struct interface *interface = find_interface(network, entry->ifa_name);

        if (has_address(entry) && interface)
            r = add_interface_address(socket, entry->ifa_addr, interface->copy);
        /* The loopback device has got its own addresses already. */
        r = r == -EEXIST ? 0 : r;
    }
    for (size_t i = 0; r == 0 && i < network->count; i++) {
        (void)add_route(socket, AF_INET, network->interfaces[i].copy);
        (void)add_route(socket, AF_INET6, network->interfaces[i].copy);
    }
    return r;
}

int rehearsal_read_network(int process, struct rehearsal_network **ret_network, struct error *error)
{
    CLEANUP(close_fd) int there = -1;
    CLEANUP(rehearsal_network_free) struct rehearsal_network *network = NULL;
    int r = namespace_open(process, NAMESPACE_NETWORK, &there, error);

    if (r < 0)
        return r;
    network = allocate(sizeof *network);
    /* getifaddrs(3) reads the network that this process is in. */
    r = setns(there, CLONE_NEWNET) < 0 ? -errno : read_network(network);
    if (r < 0)
        return error_set(error, "rehearsal-setup", r, "Can't read the network of the source");
    *ret_network = STEAL_PTR(network);
    return 0;
}

int rehearsal_enter_network(struct rehearsal_network *network, struct error *error)
{
    CLEANUP(close_fd) int socket_fd = -1;
    /* In a namespace of its own, the copy can use the addresses and ports of the source, and none
     * of its packets reaches a real peer. */
    int r = unshare(CLONE_NEWNET) < 0 ? -errno : 0;

    /* A netlink socket configures the namespace in which it was created, so it is opened only
     * now. */
    if (r == 0)
        socket_fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
    if (r == 0)
        r = socket_fd < 0 ? -errno : build_network(socket_fd, network);
    return r < 0 ? error_set(error, "rehearsal-setup", r,
                             "Can't create a network like that of the source")
                 : 0;
}

void rehearsal_network_free(struct rehearsal_network **network)
{
    if (*network && (*network)->addresses)
        freeifaddrs((*network)->addresses);
    free(*network);
    *network = NULL;
}
