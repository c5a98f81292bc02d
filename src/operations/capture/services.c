/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/services.h"

#include <sys/socket.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/sockets.h"
#include "base/protocol/vocabulary.h"
#include "host/engine/hub-port.h"
#include "operations/hooks/source.h"

/* Datagrams need no connection, and one that its peer has closed is broken in the source, too. */
static bool is_open_stream(const struct socket_entry *entry, const void *context)
{
    (void)context;
    return entry->type != SOCK_DGRAM && entry->state != SOCKET_CLOSED &&
           entry->state != SOCKET_CLOSE_WAIT && entry->state != SOCKET_LAST_ACK;
}

static bool tree_has_socket(const struct chosen_sockets *sockets, uint64_t inode)
{
    for (size_t i = 0; i < sockets->count; i++) {
        if (sockets->inodes[i] == inode)
            return sockets->owners[i] != 0;
    }
    return false;
}

static bool tree_has_listener(const struct chosen_sockets *sockets, uint16_t port)
{
    for (size_t i = 0; i < sockets->count; i++) {
        const struct socket_entry *entry = chosen_socket_at(sockets, i);

        if (sockets->owners[i] && entry->state == SOCKET_LISTENING && entry->local_port == port)
            return true;
    }
    return false;
}

/* Not a connection of a client, such as a probe. A peer without an inode is not accepted yet. */
static bool is_tcp_to_service(const struct chosen_sockets *sockets,
                              const struct socket_entry *entry)
{
    const struct socket_entry *peer = socket_table_tcp_peer(&sockets->table, entry);

    if (entry->state == SOCKET_LISTENING || tree_has_listener(sockets, entry->local_port))
        return false;
    if (peer && peer->inode == 0)
        return !tree_has_listener(sockets, entry->remote_port);
    /* A peer that has received our FIN is not among the chosen ones. */
    return !peer || (is_open_stream(peer, NULL) ? !tree_has_socket(sockets, peer->inode)
                                                : !tree_has_listener(sockets, entry->remote_port));
}

/* Returns the name of the service, or NULL. The end that a listener has accepted has its name. */
static const char *find_unix_service(const struct chosen_sockets *sockets,
                                     const struct socket_entry *entry)
{
    const struct socket_entry *peer =
        entry->peer ? socket_table_find(&sockets->table, entry->peer) : NULL;

    return !peer || tree_has_socket(sockets, peer->inode) ? NULL : peer->name;
}

static int refuse_connection(const struct capture_source *source, pid_t owner,
                             const struct socket_entry *entry, const char *unix_name,
                             struct error *error)
{
    const struct process *process = process_tree_find(&source->tree, owner);
    CLEANUP(free_ptr) char *name = process ? process_name(process) : text_copy("The program");
    CLEANUP(free_ptr) char *remote = unix_name ? NULL : socket_remote_text(entry);

    /* CRIU can't save one end of a unix connection, so it would not help to reconnect. */
    if (unix_name)
        return error_set(error, "auto-connected", 0,
                         "%s is connected to the unix socket %s, which can't be saved. Let it "
                         "connect at its first request",
                         name, unix_name);
    return error_set(error, "auto-connected", 0,
                     "%s has a connection to %s. A restored program would have lost it. If it "
                     "reconnects by itself, %s",
                     name, remote,
                     source->container ? "give the pod the annotation " ANNOTATION_RECONNECTS
                                         ": \"true\""
                                       : "add `reconnects: true` to its profile");
}

int capture_check_services(const struct capture_request *request,
                           const struct capture_source *source, struct error *error)
{
    CLEANUP(chosen_sockets_done) struct chosen_sockets sockets = {0};
    json_auto_t *profile = NULL;
    struct hook_target target;
    int r;

    if (!request->refuses_services)
        return 0;
    r = hooks_find_profile(&request->hooks, source->root, &target, &profile, error);
    if (r < 0 || json_is_true(json_object_get(profile, "reconnects")))
        return r;
    r = chosen_sockets_read(source->root, is_open_stream, NULL, &sockets, error);
    for (size_t i = 0; r == 0 && i < sockets.count; i++) {
        const struct socket_entry *entry = chosen_socket_at(&sockets, i);
        const char *unix_name = NULL;

        if (!sockets.owners[i] || connections_replace_socket(&source->connections, entry->inode))
            continue;
        if (entry->family == AF_UNIX)
            unix_name = find_unix_service(&sockets, entry);
        if (unix_name || (entry->family != AF_UNIX && is_tcp_to_service(&sockets, entry) &&
                          !hub_connection_is_idle(&target, entry)))
            r = refuse_connection(source, sockets.owners[i], entry, unix_name, error);
    }
    return r;
}

int capture_find_services(const struct capture_request *request, struct error *error)
{
    CLEANUP(capture_source_done) struct capture_source source = CAPTURE_SOURCE_INIT;

    /* Failures of these two may pass. An attempt reports them, and looks for services again. */
    if (!request->refuses_services || capture_source_find(request, &source, NULL) < 0 ||
        capture_source_read(request, &source, NULL) < 0)
        return 0;
    return capture_check_services(request, &source, error);
}
