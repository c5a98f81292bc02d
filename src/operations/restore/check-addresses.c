/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that no other process uses the addresses and socket names that the restored processes
 * listen on. The kernel doesn't always report a conflict between two restored listeners, and CRIU
 * would replace the socket file of a running process.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/proc/sockets.h"
#include "operations/restore/tree.h"

static const char *port_of_address(const char *address)
{
    const char *colon = strrchr(address, ':');

    return colon ? colon + 1 : "";
}

static bool is_wildcard_address(const char *address)
{
    return text_starts_with(address, "0.0.0.0:") || text_starts_with(address, "[::]:");
}

static bool addresses_conflict(const char *wanted, const char *used)
{
    return text_equal(port_of_address(wanted), port_of_address(used)) &&
           (text_equal(wanted, used) || is_wildcard_address(wanted) || is_wildcard_address(used));
}

static int compare_tcp(const char *wanted, const struct socket_entry *entry, struct error *error)
{
    CLEANUP(free_ptr) char *used = NULL;

    if (entry->family == AF_UNIX || entry->type != SOCK_STREAM || entry->state != SOCKET_LISTENING)
        return 0;
    used = socket_local_text(entry);
    if (!addresses_conflict(wanted, used))
        return 0;
    return error_set(error, "address-taken", EADDRINUSE, "Another process listens on %s", used);
}

static int compare_unix(const char *wanted, const struct socket_entry *entry, struct error *error)
{
    if (entry->family != AF_UNIX || entry->inode == 0 || !text_equal(entry->name, wanted) ||
        (entry->type != SOCK_DGRAM && entry->state != SOCKET_LISTENING))
        return 0;
    return error_set(error, "socket-taken", EADDRINUSE, "Another process has the socket %s",
                     wanted);
}

static int check_listening_address(const struct tree_restore *restore, const json_t *name,
                                   const struct socket_table *table, struct error *error)
{
    const char *tcp = json_string_value(json_object_get(name, "tcp"));
    CLEANUP(free_ptr) char *path = json_read_name(json_object_get(name, "unix"));
    int r = 0;

    for (size_t i = 0; r == 0 && i < table->count; i++) {
        /* A new network has its own ports, but socket files are still those of the machine. */
        if (tcp && !restore->request->own_network)
            r = compare_tcp(tcp, &table->entries[i], error);
        else if (path)
            r = compare_unix(path, &table->entries[i], error);
    }
    return r;
}

int tree_restore_check_addresses(const struct tree_restore *restore, struct error *error)
{
    const json_t *names = json_object_get(snapshot_manifest(restore->common.snapshot), "names");
    struct socket_table table = SOCKET_TABLE_INIT;
    int r = 0;

    if (json_array_size(names) == 0)
        return 0;
    r = socket_table_read(getpid(), &table, error);
    if (r < 0)
        return r;
    for (size_t i = 0; r == 0 && i < json_array_size(names); i++)
        r = check_listening_address(restore, json_array_get(names, i), &table, error);
    socket_table_done(&table);
    return r;
}
