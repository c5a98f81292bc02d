/* SPDX-License-Identifier: Apache-2.0 */
#include "host/compare/machine-names.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <fcntl.h>
#include <ifaddrs.h>
#include <limits.h>
#include <net/if.h>
#include <sched.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/proc/namespaces.h"

static void add_host_name(json_t *names)
{
    char host[HOST_NAME_MAX + 1] = "";

    (void)gethostname(host, sizeof host - 1);
    *strchrnul(host, '.') = 0;
    if (*host && !text_equal(host, "localhost"))
        (void)json_object_set_new(names, host, json_true());
}

static void add_machine_address(json_t *names, const struct ifaddrs *interface)
{
    const int family = interface->ifa_addr ? interface->ifa_addr->sa_family : AF_UNSPEC;
    const void *address = interface->ifa_addr;
    char text[INET6_ADDRSTRLEN];

    if ((family != AF_INET && family != AF_INET6) || interface->ifa_flags & IFF_LOOPBACK)
        return;
    address = family == AF_INET ? (const void *)&((const struct sockaddr_in *)address)->sin_addr
                                : (const void *)&((const struct sockaddr_in6 *)address)->sin6_addr;
    if (inet_ntop(family, address, text, sizeof text))
        (void)json_object_set_new(names, text, json_true());
}

static void add_machine_addresses(json_t *names)
{
    struct ifaddrs *all;

    if (getifaddrs(&all) < 0)
        return;
    for (const struct ifaddrs *interface = all; interface; interface = interface->ifa_next)
        add_machine_address(names, interface);
    freeifaddrs(all);
}

static void add_names_in_namespace(json_t *names, pid_t pid, const char *kind,
                                   void (*add)(json_t *names))
{
    CLEANUP(free_ptr) char *theirs = text_format("/proc/%d/ns/%s", (int)pid, kind);
    CLEANUP(free_ptr) char *ours = text_format("/proc/self/ns/%s", kind);
    CLEANUP(close_fd) int there = -1, back = -1;

    if (pid == 0 || namespace_inode(AT_FDCWD, theirs) == namespace_inode(AT_FDCWD, ours)) {
        add(names);
        return;
    }
    there = open(theirs, O_RDONLY | O_CLOEXEC);
    back = open(ours, O_RDONLY | O_CLOEXEC);
    /* The first call shows that this process may return. */
    if (there < 0 || back < 0 || setns(back, 0) < 0 || setns(there, 0) < 0)
        return;
    add(names);
    if (setns(back, 0) < 0)
        abort();
}

json_t *machine_names_read(pid_t pid)
{
    json_t *names = json_object();

    add_names_in_namespace(names, pid, "uts", add_host_name);
    add_names_in_namespace(names, pid, "net", add_machine_addresses);
    return names;
}

static bool has_word(const char *text, const char *word)
{
    for (const char *at = text; (at = strcasestr(at, word)); at++)
        if ((at == text || !isalnum((unsigned char)at[-1])) &&
            !isalnum((unsigned char)at[strlen(word)]))
            return true;
    return false;
}

void machine_names_search(json_t *names, const char *text, const char *use, json_t *uses)
{
    const char *name;
    json_t *unused;
    void *next;

    json_object_foreach_safe(names, next, name, unused)
    {
        if (!has_word(text, name))
            continue;
        (void)json_array_append_new(
            uses, json_build("{ss so}", "name", name, "use", json_build_name(use)));
        (void)json_object_del(names, name);
    }
}

int machine_names_check(const json_t *uses, pid_t pid, struct error *error)
{
    json_auto_t *names = json_array_size(uses) > 0 ? machine_names_read(pid) : NULL;

    for (size_t i = 0; i < json_array_size(uses); i++) {
        const char *name = json_member_text(json_array_get(uses, i), "name");
        CLEANUP(free_ptr)
        char *use = json_read_name(json_object_get(json_array_get(uses, i), "use"));

        if (!json_object_get(names, name))
            return error_set(error, "file-changed", 0,
                             "The start has used its former host name or address %s in %s", name,
                             use ? use : "");
    }
    return 0;
}
