/* SPDX-License-Identifier: Apache-2.0 */
#include "host/action/address.h"

#include <errno.h>
#include <fcntl.h>
#include <ifaddrs.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/http/printable.h"
#include "base/proc/sockets.h"
#include "host/action/enter.h"

enum { IPV4_OFFSET = 12, PORTS_SHOWN_BYTES = 100 };

static const struct in6_addr ipv4_any = {.s6_addr = {[10] = 0xff, 0xff}};
static const struct in6_addr ipv4_loopback = {.s6_addr = {[10] = 0xff, 0xff, 127, 0, 0, 1}};

static bool is_stream_listener(const struct socket_entry *entry, const void *of_unix)
{
    return entry->state == SOCKET_LISTENING && entry->type == SOCK_STREAM &&
           (entry->family == AF_UNIX) == *(const bool *)of_unix;
}

static bool is_bound_to(const struct socket_entry *listener, const void *host)
{
    return memcmp(listener->local, host, sizeof listener->local) == 0;
}

/* IPv4 is preferred, because many containers have no address ::1. */
static struct in6_addr host_of_listener(const struct socket_entry *listener)
{
    struct in6_addr host;

    if (is_bound_to(listener, &ipv4_any))
        return ipv4_loopback;
    if (is_bound_to(listener, &in6addr_any))
        return listener->dual_stack ? ipv4_loopback : in6addr_loopback;
    memcpy(&host, listener->local, sizeof host);
    return host;
}

/* Whether the kernel may give the connection to a process outside the workload: one that shares the
 * address (SO_REUSEPORT), such as another copy, or has a more exact one. */
static bool has_rival_listener(const struct chosen_sockets *listeners,
                               const struct socket_entry *own)
{
    struct in6_addr host = host_of_listener(own);

    for (size_t i = 0; i < listeners->count; i++) {
        const struct socket_entry *other = chosen_socket_at(listeners, i);

        if (listeners->owners[i] == 0 && other->local_port == own->local_port &&
            (is_bound_to(other, &host) || is_bound_to(other, own->local) ||
             (own->dual_stack && is_bound_to(other, &ipv4_any))))
            return true;
    }
    return false;
}

/* Returns their number. `*last` is one of them. */
static size_t list_own_ports(const struct chosen_sockets *listeners, struct buffer *list,
                             uint16_t *last)
{
    uint8_t seen[(UINT16_MAX + 1) / 8] = {0};
    size_t count = 0;

    for (size_t i = 0; i < listeners->count; i++) {
        uint16_t port = chosen_socket_at(listeners, i)->local_port;

        if (listeners->owners[i] == 0 || seen[port / 8] >> port % 8 & 1)
            continue;
        seen[port / 8] |= (uint8_t)(1U << port % 8);
        (void)buffer_printf(list, "%s%u", count++ ? ", " : "", port);
        *last = port;
    }
    return count;
}

static int report_silent_port(const struct chosen_sockets *listeners, uint16_t port,
                              struct error *error)
{
    CLEANUP(buffer_done) struct buffer list = BUFFER_INIT(PORTS_SHOWN_BYTES);
    size_t count = list_own_ports(listeners, &list, &(uint16_t){0});

    return error_set(error, "hook-address", ECONNREFUSED,
                     "No process of the workload listens on port %u%s%s", port,
                     count ? ", only on " : "", count ? list.data : "");
}

static int choose_tcp_host(const struct chosen_sockets *listeners, struct hook_address *address,
                           struct error *error)
{
    bool found = false, shared = false;

    for (size_t i = 0; i < listeners->count; i++) {
        const struct socket_entry *listener = chosen_socket_at(listeners, i);
        struct in6_addr host = host_of_listener(listener);

        /* A link-local address is incomplete without its interface. */
        if (listeners->owners[i] == 0 || listener->local_port != address->port ||
            IN6_IS_ADDR_LINKLOCAL(&host))
            continue;
        if (has_rival_listener(listeners, listener)) {
            shared = true;
        } else if (!found || !IN6_IS_ADDR_V4MAPPED(&address->host)) {
            address->host = host;
            found = true;
        }
    }
    if (found)
        return 0;
    if (!shared)
        return report_silent_port(listeners, address->port, error);
    return error_set(error, "hook-address", ECONNREFUSED,
                     "A process outside the workload also listens on port %u", address->port);
}

static int find_only_port(const struct chosen_sockets *listeners, uint16_t *ret_port,
                          struct error *error)
{
    CLEANUP(buffer_done) struct buffer list = BUFFER_INIT(PORTS_SHOWN_BYTES);
    uint16_t found = 0;
    size_t count = list_own_ports(listeners, &list, &found);

    if (count == 0)
        return error_set(error, "hook-address", ECONNREFUSED,
                         "No process of the workload listens on a TCP port");
    if (count > 1)
        return error_set(error, "hook-address", EINVAL,
                         "The action names no port, and the workload listens on %zu: %s", count,
                         list.data);
    *ret_port = found;
    return 0;
}

static int check_unix_listener(const struct chosen_sockets *listeners, const char *name,
                               struct error *error)
{
    CLEANUP(free_ptr) char *shown = printable_copy(name, strlen(name), sizeof(struct sockaddr_un));

    for (size_t i = 0; i < listeners->count; i++) {
        if (listeners->owners[i] != 0 && text_equal(chosen_socket_at(listeners, i)->name, name) &&
            strlen(name) < sizeof((struct sockaddr_un *)NULL)->sun_path)
            return 0;
    }
    return error_set(error, "hook-address", ECONNREFUSED,
                     "No process of the workload listens on the unix socket %s", shown);
}

/* It has no host yet, and may have no port. */
static struct hook_address read_named_address(const struct hook_attempt *attempt)
{
    const json_t *http = json_object_get(attempt->action, "http");
    struct hook_address address = {.socket = json_string_value(json_object_get(http, "socket")),
                                   .port =
                                       (uint16_t)json_integer_value(json_object_get(http, "port"))};

    if (!address.socket && address.port == 0) {
        address.socket = attempt->target->socket;
        address.port = (uint16_t)attempt->target->port;
    }
    return address;
}

bool hook_address_is_silent(const struct hook_attempt *attempt)
{
    const struct hook_address address = read_named_address(attempt);

    return !address.socket && address.port != 0 &&
           socket_port_is_silent(attempt->target->pid, address.port);
}

int hook_address_find(const struct hook_attempt *attempt, struct hook_address *ret_address,
                      struct error *error)
{
    CLEANUP(chosen_sockets_done) struct chosen_sockets listeners = {0};
    struct hook_address address = read_named_address(attempt);
    int r;

    r = chosen_sockets_read(attempt->target->pid, is_stream_listener,
                            &(bool){address.socket != NULL}, &listeners, error);
    if (r == 0 && !address.socket && address.port == 0)
        r = find_only_port(&listeners, &address.port, error);
    if (r == 0)
        r = address.socket ? check_unix_listener(&listeners, address.socket, error)
                           : choose_tcp_host(&listeners, &address, error);
    if (r == 0)
        *ret_address = address;
    return r;
}

char *hook_address_text(const struct hook_address *address)
{
    struct socket_entry entry = {.family = AF_INET6, .local_port = address->port};

    memcpy(entry.local, &address->host, sizeof entry.local);
    /* libcurl asks no resolver for this name. */
    return address->socket ? text_copy("localhost") : socket_local_text(&entry);
}

union any_address {
    struct sockaddr common;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
    struct sockaddr_un local;
};

static socklen_t fill_socket_address(const struct hook_address *address, union any_address *ret)
{
    memset(ret, 0, sizeof *ret);
    if (address->socket) {
        ret->local.sun_family = AF_UNIX;
        memcpy(ret->local.sun_path, address->socket, strlen(address->socket));
        if (address->socket[0] == '@')
            ret->local.sun_path[0] = 0;
        return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(address->socket));
    }
    if (IN6_IS_ADDR_V4MAPPED(&address->host)) {
        ret->v4 = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(address->port)};
        memcpy(&ret->v4.sin_addr, address->host.s6_addr + IPV4_OFFSET, sizeof ret->v4.sin_addr);
        return sizeof ret->v4;
    }
    ret->v6 = (struct sockaddr_in6){
        .sin6_family = AF_INET6, .sin6_port = htons(address->port), .sin6_addr = address->host};
    return sizeof ret->v6;
}

static bool has_same_host(const union any_address *a, const struct sockaddr *other)
{
    const union any_address *b = (const void *)other;

    if (!other || other->sa_family != a->common.sa_family)
        return false;
    return other->sa_family == AF_INET ? a->v4.sin_addr.s_addr == b->v4.sin_addr.s_addr
                                       : IN6_ARE_ADDR_EQUAL(&a->v6.sin6_addr, &b->v6.sin6_addr);
}

/* A socket can listen at an address that this machine does not have (IP_FREEBIND), or no longer
 * has. A connection to that would go to another machine. */
static bool stays_in_namespace(const union any_address *address)
{
    int family = address->common.sa_family;
    struct ifaddrs *all = NULL;
    bool found = family == AF_UNIX ||
                 (family == AF_INET ? ntohl(address->v4.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET
                                    : IN6_IS_ADDR_LOOPBACK(&address->v6.sin6_addr));

    if (found || getifaddrs(&all) < 0)
        return found;
    for (const struct ifaddrs *next = all; next && !found; next = next->ifa_next)
        found = has_same_host(address, next->ifa_addr);
    freeifaddrs(all);
    return found;
}

static int connect_inside(struct hook_step *step, struct step_output *output, struct error *error)
{
    CLEANUP(free_ptr) char *text = hook_address_text(step->context);
    union any_address address;
    socklen_t length = fill_socket_address(step->context, &address);
    int r = workload_enter(step->attempt, 1U << NAMESPACE_NETWORK, error);

    (void)output;
    if (r < 0)
        return r;
    if (!stays_in_namespace(&address))
        return error_set(error, "hook-address", EADDRNOTAVAIL,
                         "The workload listens on %s, but its network lacks that address", text);
    step->fd = socket(address.common.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (step->fd < 0 || connect(step->fd, &address.common, length) < 0 ||
        fcntl(step->fd, F_SETFL, O_NONBLOCK) < 0)
        return error_set(error, "hook-address", errno, "Can't connect to %s",
                         address.common.sa_family == AF_UNIX ? "the unix socket" : text);
    return 0;
}

/* The file of a unix socket may have been replaced since the workload has bound it. */
static int check_unix_peer(pid_t root, int fd, struct error *error)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    struct ucred peer;
    socklen_t length = sizeof peer;
    int r = process_tree_read(root, &tree, error);

    if (r == 0 && (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &length) < 0 ||
                   !process_tree_find(&tree, peer.pid)))
        return error_set(error, "hook-address", ECONNREFUSED,
                         "The unix socket leads to a process outside the workload");
    return r;
}

int hook_address_connect(const struct hook_attempt *attempt, const struct hook_address *address,
                         int *ret_fd, struct error *error)
{
    const struct hook_step step = {
        .work = connect_inside, .attempt = attempt, .context = address, .fd = -1};
    CLEANUP(close_fd) int fd = -1;
    int r = hook_step_run(step, NULL, &fd, error);

    if (r == 0 && address->socket)
        r = check_unix_peer(attempt->target->pid, fd, error);
    if (r == 0)
        *ret_fd = steal_fd(&fd);
    return r;
}
