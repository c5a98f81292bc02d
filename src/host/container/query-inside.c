/* SPDX-License-Identifier: Apache-2.0 */
#include "host/container/query-inside.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <ifaddrs.h>
#include <limits.h>
#include <net/if.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/namespaces.h"

enum { ANSWER_MAXIMUM = 1 << 20 };

/* Runs inside the namespace and writes its result to `answer`. Returns 0 or a negative errno. */
typedef int namespace_query(struct buffer *answer);

struct query_call {
    int process; /* /proc/<pid> */
    enum namespace_kind kind;
    namespace_query *query;
    int answer; /* memfd for the result */
};

static int run_query_inside(void *context)
{
    const struct query_call *call = context;
    struct buffer answer = BUFFER_INIT(ANSWER_MAXIMUM);
    CLEANUP(close_fd) int space = -1;
    int r = namespace_open(call->process, call->kind, &space, NULL);

    if (r < 0)
        return r;
    /* setns(2) changes the namespace of this child only, which ends after the query. */
    if (setns(space, 0) < 0)
        return -errno;
    r = call->query(&answer);
    return r < 0 || !answer.data ? r : file_write_all(call->answer, answer.data, answer.length);
}

/* Runs a query in a namespace of a process. The child returns the result through a memfd, which
 * needs neither a pipe that could fill up nor a file system. The caller frees `ret_answer`. */
static int query_namespace(int process, enum namespace_kind kind, namespace_query *query,
                           char **ret_answer, struct error *error)
{
    CLEANUP(close_fd) int file = memfd_create("answer", MFD_CLOEXEC);
    CLEANUP(free_ptr) char *path = text_format("/proc/self/fd/%d", file);
    struct query_call call = {.process = process, .kind = kind, .query = query, .answer = file};
    int r = file < 0 ? -errno : child_run(CHILD_DIES_WITH_PARENT, run_query_inside, &call);

    if (r == 0)
        r = file_read(AT_FDCWD, path, ANSWER_MAXIMUM, ret_answer, NULL);
    return r == 0 ? 0
                  : error_set(error, "container-view", r, "Can't query the %s namespace",
                              namespace_name(kind));
}

/* Each table has a heading, and one line for each object. */
static int query_system_v(struct buffer *answer)
{
    static const char *const tables[] = {"/proc/sysvipc/shm", "/proc/sysvipc/sem",
                                         "/proc/sysvipc/msg"};

    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) {
        CLEANUP(free_ptr) char *text = NULL;
        const char *line;

        if (file_read(AT_FDCWD, tables[i], 16 << 20, &text, NULL) < 0)
            continue; /* the kernel was built without them */
        line = strchr(text, '\n');
        if (line && line[1])
            return buffer_append(answer, "x", 1);
    }
    return 0;
}

int container_query_system_v(int process, bool *ret_found, struct error *error)
{
    CLEANUP(free_ptr) char *answer = NULL;
    int r = query_namespace(process, NAMESPACE_IPC, query_system_v, &answer, error);

    if (r < 0)
        return r;
    *ret_found = *answer != 0;
    return 0;
}

static int append_address(struct buffer *answer, const struct ifaddrs *interface)
{
    const struct sockaddr *address = interface->ifa_addr;
    char text[INET6_ADDRSTRLEN];

    if (!address || interface->ifa_flags & IFF_LOOPBACK)
        return 0;
    if (address->sa_family == AF_INET) {
        const struct sockaddr_in *v4 = (const void *)address;

        (void)inet_ntop(AF_INET, &v4->sin_addr, text, sizeof text);
        return buffer_printf(answer, "%s\n", text);
    }
    if (address->sa_family == AF_INET6) {
        const struct sockaddr_in6 *v6 = (const void *)address;
        bool local = IN6_IS_ADDR_LINKLOCAL(&v6->sin6_addr);

        (void)inet_ntop(AF_INET6, &v6->sin6_addr, text, sizeof text);
        /* A link-local address is valid only together with its interface. */
        return buffer_printf(answer, "%s%s%s\n", text, local ? "%" : "",
                             local ? interface->ifa_name : "");
    }
    return 0;
}

static int query_addresses(struct buffer *answer)
{
    struct ifaddrs *all = NULL;
    int r = 0;

    if (getifaddrs(&all) < 0)
        return -errno;
    for (const struct ifaddrs *next = all; r == 0 && next; next = next->ifa_next)
        r = append_address(answer, next);
    freeifaddrs(all);
    return r;
}

int container_query_addresses(int process, json_t **ret_list, struct error *error)
{
    CLEANUP(free_ptr) char *answer = NULL;
    char *rest = NULL;
    int r = query_namespace(process, NAMESPACE_NETWORK, query_addresses, &answer, error);

    if (r < 0)
        return r;
    *ret_list = json_array();
    for (char *line = strtok_r(answer, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest))
        (void)json_array_append_new(*ret_list, json_string(line));
    return 0;
}

static int query_host_name(struct buffer *answer)
{
    char name[HOST_NAME_MAX + 1] = "";

    if (gethostname(name, sizeof name - 1) < 0)
        return -errno;
    return buffer_append(answer, name, strlen(name));
}

int container_query_host_name(int process, char **ret_name, struct error *error)
{
    CLEANUP(free_ptr) char *name = NULL;
    int r = query_namespace(process, NAMESPACE_UTS, query_host_name, &name, error);

    if (r == 0)
        *ret_name = text_to_utf8(name);
    return r;
}
