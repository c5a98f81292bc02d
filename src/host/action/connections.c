/* SPDX-License-Identifier: Apache-2.0 */
#include "host/action/connections.h"

#include <errno.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include "base/basic/cleanup.h"
#include "base/basic/client-socket.h"
#include "base/basic/clock.h"
#include "base/proc/sockets.h"
#include "host/action/attempt.h"

enum { FIRST_PAUSE_USEC = 500, LONGEST_PAUSE_USEC = 100000 };

static bool waits_at_unix_listener(const struct socket_table *table, uint32_t client)
{
    for (size_t i = 0; i < table->count; i++) {
        for (size_t j = 0; j < table->entries[i].pending_count; j++) {
            if (table->entries[i].pending[j] == client)
                return true;
        }
    }
    return false;
}

/* Returns false while the connection waits to be accepted. `*ret_inode` is 0 if it is closed. */
static bool find_other_end(const struct socket_table *table, int fd, uint64_t *ret_inode)
{
    struct stat st;
    const struct socket_entry *own = fstat(fd, &st) ? NULL : socket_table_find(table, st.st_ino);
    const struct socket_entry *peer = own ? socket_table_tcp_peer(table, own) : NULL;

    if (own && own->family == AF_UNIX) {
        *ret_inode = own->peer;
        return own->peer != 0 || !waits_at_unix_listener(table, own->inode);
    }
    *ret_inode = peer ? peer->inode : 0;
    /* Without an inode, it is either not accepted yet or already closed. The state shows which. */
    return !peer || peer->inode != 0 ||
           (peer->state != SOCKET_ESTABLISHED && peer->state != SOCKET_CLOSE_WAIT &&
            peer->state != SOCKET_SYN_RECEIVED);
}

static void close_accepted_connections(struct hook_connections *connections)
{
    CLEANUP(socket_table_done) struct socket_table table = SOCKET_TABLE_INIT;

    for (size_t i = 0; i < connections->count; i++) {
        if (connections->fds[i] < 0)
            continue;
        /* This fails if the workload has ended. The table then stays empty. */
        if (table.count == 0)
            (void)socket_table_read(connections->root, &table, NULL);
        if (find_other_end(&table, connections->fds[i], &connections->inodes[i]))
            client_socket_close(&connections->fds[i]);
        else
            (void)shutdown(connections->fds[i], SHUT_WR);
    }
}

/* The kernel no longer lists a connection that both sides have shut down, although a process may
 * still have its socket. So this looks at the descriptors. */
static void forget_closed_connections(struct hook_connections *connections)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    pid_t owners[HOOK_CONNECTIONS_MAXIMUM];
    size_t left = 0;

    close_accepted_connections(connections);
    for (size_t i = 0; tree.count == 0 && i < connections->count; i++) {
        if (connections->inodes[i] != 0)
            (void)process_tree_read(connections->root, &tree, NULL);
    }
    descriptor_owners_find_in("socket", connections->inodes, connections->count, &tree, owners);
    for (size_t i = 0; i < connections->count; i++) {
        if (connections->fds[i] < 0 && owners[i] == 0)
            continue;
        connections->fds[left] = connections->fds[i];
        connections->inodes[left++] = connections->inodes[i];
    }
    connections->count = left;
}

bool hook_connections_have_room(struct hook_connections *connections)
{
    if (connections->count == HOOK_CONNECTIONS_MAXIMUM)
        forget_closed_connections(connections);
    return connections->count < HOOK_CONNECTIONS_MAXIMUM;
}

void hook_connections_add(struct hook_connections *connections, int fd)
{
    connections->fds[connections->count] = fd;
    connections->inodes[connections->count++] = 0;
    forget_closed_connections(connections);
}

void hook_connections_finish(struct hook_connections *connections, uint64_t until)
{
    uint64_t pause = FIRST_PAUSE_USEC;

    while (connections->count > 0 && clock_now_usec() < until &&
           hook_wait(-1, clock_now_usec() + pause, NULL) == -ETIMEDOUT) {
        forget_closed_connections(connections);
        pause = pause < LONGEST_PAUSE_USEC ? 2 * pause : pause;
    }
    while (connections->count > 0)
        client_socket_close(&connections->fds[--connections->count]);
}
