/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A connection to others can continue only once. If the source or an earlier copy has used it since
 * the checkpoint, the peer takes what this copy sends for a repetition, and the copy discards the
 * answers. Neither sees an error for a quarter of an hour. Nothing shows from outside whether a
 * connection was used, so it counts as stale as soon as a process could have used it.
 */
#include <inttypes.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "host/records/connections.h"
#include "operations/restore/tree.h"

/* The other end of such a connection returns to the same moment. */
static bool leads_to_member(const struct restore *restore, uint32_t inode)
{
    const json_t *connections = restore->group_record.connections;

    for (size_t i = 0; i < json_array_size(connections); i++) {
        if (json_integer_value(json_object_get(json_array_get(connections, i), "inode")) == inode)
            return true;
    }
    return false;
}

static json_t *list_open_connections(const struct restore *restore,
                                     const struct saved_sockets *saved, const json_t *closed)
{
    json_t *inodes = json_array();

    for (size_t i = 0; restore->tcp != TCP_CLOSE && i < saved->count; i++) {
        const struct saved_socket *socket = &saved->sockets[i];

        if (socket->role == ROLE_FOREIGN && saved_inet(socket)->state != SAVED_CLOSED &&
            !saved_socket_is_listed(socket, closed) &&
            !leads_to_member(restore, saved_inet(socket)->inode))
            (void)json_array_append_new(inodes, json_integer(saved_inet(socket)->inode));
    }
    return inodes;
}

/* The key is also that of the same snapshot under another name, or in another store. */
static char *make_connections_key(const struct restore *restore, const json_t *inodes)
{
    time_t created = 0;

    (void)clock_parse_date(snapshot_created(restore->snapshot), &created);
    return text_format("%" PRId64 "-%" JSON_INTEGER_FORMAT, (int64_t)created,
                       json_integer_value(json_array_get(inodes, 0)));
}

/* Returns who may have used the connections, or NULL. */
static const char *find_earlier_user(const struct restore *restore, const char *key)
{
    const json_t *workload = json_object_get(snapshot_manifest(restore->snapshot), "workload");

    if (json_is_true(json_object_get(workload, "left_running")))
        return "its source";
    return connections_were_continued(restore->options->state, key) ? "an earlier copy" : NULL;
}

char *tree_restore_close_stale(const struct restore *restore, const struct saved_sockets *saved,
                               json_t *closed)
{
    json_auto_t *inodes = list_open_connections(restore, saved, closed);
    CLEANUP(free_ptr) char *key = make_connections_key(restore, inodes);
    const bool insists = restore->options->tcp_given;
    const char *user;

    if (json_array_size(inodes) == 0)
        return NULL;
    user = find_earlier_user(restore, key);
    if (!user)
        return STEAL_PTR(key);
    if (!insists)
        (void)json_array_extend(closed, inodes);
    reporter_notef(restore->options->reporter,
                   "TCP connections to others that %s, because %s may have used them since the "
                   "checkpoint: %zu [tcp-outside]",
                   insists ? "may hang in the copy" : "the copy sees as lost", user,
                   json_array_size(inodes));
    return NULL;
}
