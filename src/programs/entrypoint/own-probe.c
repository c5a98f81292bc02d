/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/entrypoint/own-probe.h"

#include <arpa/inet.h>
#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/client-socket.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "programs/entrypoint/http-probe.h"

enum { PORT_MAXIMUM = 65535, REDIRECTS_MAXIMUM = 10, STATUS_NOT_STARTED = 127 };
enum { LISTEN_LOOK_MSEC = 50 };

union address {
    struct sockaddr any;
    struct sockaddr_in four;
    struct sockaddr_in6 six;
};

struct addresses {
    union address list[4]; /* of the pod and of loopback, in both families */
    size_t count;
};

/* A static program can't use the resolver of the image, so this knows no names. */
static bool add_numeric_address(struct addresses *addresses, const char *text)
{
    union address address = {.six = {0}};

    if (inet_pton(AF_INET, text, &address.four.sin_addr) == 1)
        address.four.sin_family = AF_INET;
    else if (inet_pton(AF_INET6, text, &address.six.sin6_addr) == 1)
        address.six.sin6_family = AF_INET6;
    else
        return false;
    addresses->list[addresses->count++] = address;
    return true;
}

static void add_pod_address(struct addresses *addresses, const struct ifaddrs *all, int family)
{
    for (const struct ifaddrs *one = all; one; one = one->ifa_next) {
        union address address = {.six = {0}};

        if (!one->ifa_addr || one->ifa_addr->sa_family != family || !(one->ifa_flags & IFF_UP) ||
            (one->ifa_flags & IFF_LOOPBACK))
            continue;
        memcpy(&address, one->ifa_addr,
               family == AF_INET ? sizeof address.four : sizeof address.six);
        if (family == AF_INET6 && IN6_IS_ADDR_LINKLOCAL(&address.six.sin6_addr))
            continue;
        addresses->list[addresses->count++] = address;
        return;
    }
}

/* In the order in which they are tried. The list is empty for a name. */
static struct addresses find_addresses(const char *host)
{
    struct addresses addresses = {.count = 0};
    struct ifaddrs *all;

    if (!*host && getifaddrs(&all) == 0) {
        add_pod_address(&addresses, all, AF_INET);
        add_pod_address(&addresses, all, AF_INET6);
        freeifaddrs(all);
    }
    if (*host && !text_equal(host, "localhost")) {
        (void)add_numeric_address(&addresses, host);
    } else {
        (void)add_numeric_address(&addresses, "127.0.0.1");
        (void)add_numeric_address(&addresses, "::1");
    }
    return addresses;
}

static int parse_endpoint(char **arguments, struct own_probe *probe)
{
    if (!arguments[0] || !arguments[1] || text_to_int(arguments[1], &probe->port) < 0 ||
        probe->port < 1 || probe->port > PORT_MAXIMUM)
        return -EINVAL;
    probe->host = arguments[0];
    probe->rest = arguments + 2;
    return *probe->host && find_addresses(probe->host).count == 0 ? -EINVAL : 0;
}

static int parse_request(struct own_probe *probe)
{
    if (!*probe->rest || **probe->rest != '/')
        return -EINVAL;
    probe->path = *probe->rest++;
    for (char **header = probe->rest; *header; header++) {
        if (**header == ':' || !strchr(*header, ':') || strpbrk(*header, "\r\n"))
            return -EINVAL;
    }
    return 0;
}

int own_probe_parse(char **arguments, struct own_probe *ret_probe)
{
    struct own_probe probe = {.kind = OWN_PROBE_NONE, .rest = arguments + 1};
    bool valid = false;

    if (text_equal(*arguments, "none")) {
        valid = !*probe.rest;
    } else if (text_equal(*arguments, "http")) {
        probe.kind = OWN_PROBE_HTTP;
        valid = parse_endpoint(probe.rest, &probe) == 0 && parse_request(&probe) == 0;
    } else if (text_equal(*arguments, "tcp")) {
        probe.kind = OWN_PROBE_TCP;
        valid = parse_endpoint(probe.rest, &probe) == 0 && !*probe.rest;
    } else if (text_equal(*arguments, "exec")) {
        probe.kind = OWN_PROBE_EXEC;
        valid = *probe.rest != NULL;
    }
    if (!valid)
        return -EINVAL;
    *ret_probe = probe;
    return 0;
}

static int connect_to_address(union address *address, int port)
{
    bool is_six = address->any.sa_family == AF_INET6;
    CLEANUP(close_fd) int fd = socket(address->any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (is_six)
        address->six.sin6_port = htons((uint16_t)port);
    else
        address->four.sin_port = htons((uint16_t)port);
    if (fd < 0 || connect(fd, &address->any, is_six ? sizeof address->six : sizeof address->four))
        return -errno;
    return steal_fd(&fd);
}

/* "10.0.0.7:80" or "[fd00::7]:80" */
static char *format_authority(const union address *address, int port)
{
    char text[INET6_ADDRSTRLEN] = "";

    if (address->any.sa_family == AF_INET)
        return text_format("%s:%d", inet_ntop(AF_INET, &address->four.sin_addr, text, sizeof text),
                           port);
    return text_format("[%s]:%d", inet_ntop(AF_INET6, &address->six.sin6_addr, text, sizeof text),
                       port);
}

/* Returns a socket, or the error of the first address. */
static int connect_to_workload(const struct own_probe *probe, char **ret_authority)
{
    struct addresses addresses = find_addresses(probe->host);
    int first = 0;

    for (size_t i = 0; i < addresses.count; i++) {
        int fd = connect_to_address(&addresses.list[i], probe->port);

        if (fd >= 0) {
            *ret_authority = text_equal(probe->host, "localhost")
                                 ? text_format("localhost:%d", probe->port)
                                 : format_authority(&addresses.list[i], probe->port);
            return fd;
        }
        first = first ? first : fd;
    }
    return first ? first : -EADDRNOTAVAIL;
}

/* The program does not notice a connection that the kernel refuses. */
static int await_listener(const struct own_probe *probe, uint64_t until_usec, char **ret_authority)
{
    for (;;) {
        const int fd = connect_to_workload(probe, ret_authority);

        if (fd != -ECONNREFUSED || clock_now_usec() >= until_usec)
            return fd;
        clock_sleep_msec(LISTEN_LOOK_MSEC);
    }
}

/* Like the kubelet, this follows redirects within the server, and takes others for a success. */
static char *run_network_probe(const struct own_probe *probe, uint64_t until_usec)
{
    CLEANUP(free_ptr) char *path = text_copy_or_null(probe->path);

    for (int redirects = 0; redirects < REDIRECTS_MAXIMUM; redirects++) {
        CLEANUP(free_ptr) char *authority = NULL, *next = NULL;
        CLEANUP(client_socket_close) int fd = await_listener(probe, until_usec, &authority);
        int status, shown;

        if (fd < 0)
            return text_format("Can't connect to port %d: %s", probe->port, strerror(-fd));
        if (!path)
            return NULL;
        status = http_probe_ask(fd, authority, path, probe->rest, &next);
        shown = (int)strcspn(path, "?");
        if (status < 0)
            return text_format("GET %.*s at port %d got no valid answer: %s", shown, path,
                               probe->port, strerror(-status));
        if (status < 200 || status > 399)
            return text_format("GET %.*s at port %d got status %d", shown, path, probe->port,
                               status);
        if (!next)
            return NULL;
        free(path);
        path = STEAL_PTR(next);
    }
    return text_format("Port %d has redirected the probe %d times", probe->port, REDIRECTS_MAXIMUM);
}

static int execute_probe_command(void *command)
{
    (void)child_execute(&(struct child_program){.arguments = command, .output = -1});
    return STATUS_NOT_STARTED;
}

/* If the kubelet ends this process, an orphan would become a child of the workload. */
static char *run_command_probe(char **command)
{
    pid_t pid = child_start(CHILD_DIES_WITH_PARENT, execute_probe_command, command);
    int status = 0, r = pid < 0 ? pid : child_wait(pid, CHILD_WAIT_FOREVER, &status);

    if (r < 0)
        return text_format("Can't start '%s': %s", command[0], strerror(-r));
    if (WIFSIGNALED(status))
        return text_format("'%s' was ended by signal %d", command[0], WTERMSIG(status));
    return status ? text_format("'%s' ended with status %d", command[0], WEXITSTATUS(status))
                  : NULL;
}

char *own_probe_run(const struct own_probe *probe, unsigned listen_msec)
{
    if (probe->kind == OWN_PROBE_NONE)
        return NULL;
    return probe->kind == OWN_PROBE_EXEC
               ? run_command_probe(probe->rest)
               : run_network_probe(probe, clock_now_usec() + listen_msec * 1000ULL);
}
