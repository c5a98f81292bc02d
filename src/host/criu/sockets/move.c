/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "host/criu/sockets/steps.h"

static bool is_connection(const struct saved_socket *socket)
{
    return socket->role == ROLE_INSIDE || socket->role == ROLE_FOREIGN ||
           socket->role == ROLE_MEMBER;
}

static bool interface_matches(const struct network_move *move, const char *interface)
{
    return !move->from_interface || (interface && text_equal(move->from_interface, interface));
}

static const char *socket_interface(const Criu__InetSocket *inet)
{
    return inet->device ? inet->device : inet->options->device;
}

static const struct network_move *find_move(const struct network_plan *plan,
                                            const struct network_address *address,
                                            const char *interface)
{
    for (size_t i = 0; i < plan->move_count; i++) {
        const struct network_move *move = &plan->moves[i];

        if (network_address_equal(&move->from, address) &&
            (!network_address_is_link_local(address) || interface_matches(move, interface)))
            return move;
    }
    return NULL;
}

static void replace_text(char **text, const char *by)
{
    free(*text);
    *text = text_copy(by);
}

/* Changes the interface of a socket that is bound to one. */
static void move_interface(struct saved_socket *socket, const struct network_plan *plan)
{
    Criu__InetSocket *inet = saved_inet(socket);

    for (size_t i = 0; i < plan->move_count; i++) {
        const struct network_move *move = &plan->moves[i];

        if (!move->from_interface || !move->to_interface ||
            text_equal(move->from_interface, move->to_interface))
            continue;
        if (inet->options->device && text_equal(inet->options->device, move->from_interface)) {
            replace_text(&inet->options->device, move->to_interface);
            socket->changed = true;
            break;
        }
    }
}

static void move_scope(struct saved_socket *socket, const struct network_move *move)
{
    Criu__InetSocket *inet = saved_inet(socket);

    if (!inet->device || (network_address_equal(&move->from, &move->to) && !move->to_interface))
        return;
    /* CRIU uses `device` to bind to a link-local address. For other addresses it only checks that
     * the interface exists. */
    if (!network_address_is_link_local(&move->to)) {
        free(inet->device);
        inet->device = NULL;
        socket->changed = true;
    } else if (move->to_interface && !text_equal(inet->device, move->to_interface)) {
        replace_text(&inet->device, move->to_interface);
        socket->changed = true;
    }
}

/* Returns 1 when the target has no address for the socket. */
static int move_local(struct saved_socket *socket, const struct network_plan *plan)
{
    const struct network_move *move =
        find_move(plan, &socket->local.address, socket_interface(saved_inet(socket)));

    if (!move)
        return saved_socket_needs_address(socket);
    move_scope(socket, move);
    socket->local.address = move->to;
    return 0;
}

static void move_remote(struct saved_socket *socket, const struct network_plan *plan)
{
    const struct network_move *move =
        find_move(plan, &socket->remote.address, socket_interface(saved_inet(socket)));

    if (move)
        socket->remote.address = move->to;
}

void network_report_missing(const struct network_plan *plan, const struct network_address *address)
{
    CLEANUP(free_ptr) char *text = network_address_text(address);

    network_conflicts_add(plan->conflicts, CONFLICT_ADDRESS, text);
}

/* CRIU can't restore the interface of a connection between link-local addresses. */
static int check_link_local(const struct saved_socket *socket, struct error *error)
{
    CLEANUP(free_ptr) char *text = NULL;

    if (!is_connection(socket) || (!network_address_is_link_local(&socket->local.address) &&
                                   !network_address_is_link_local(&socket->remote.address)))
        return 0;
    text = network_endpoint_text(&socket->local);
    return error_set(error, "address-link-local", ENOTSUP, "Can't restore the connection of %s",
                     text);
}

static void move_peer(struct saved_socket *socket, const struct network_plan *plan)
{
    for (size_t i = 0; socket->role == ROLE_FOREIGN && i < plan->peer_count; i++) {
        if (plan->peers[i].inode != saved_inet(socket)->inode)
            continue;
        socket->role = ROLE_MEMBER;
        socket->remote.address = plan->peers[i].address;
    }
}

static bool is_not_moved(const struct saved_socket *socket, const struct network_plan *plan)
{
    return socket->role == ROLE_UNIX || socket->role == ROLE_DROPPED ||
           (socket->role == ROLE_FOREIGN && plan->foreign == FOREIGN_CLOSE) ||
           saved_socket_is_listed(socket, plan->dispensable);
}

static int move_socket(struct saved_socket *socket, const struct network_plan *plan,
                       struct network_summary *summary, struct error *error)
{
    struct network_address before = socket->local.address;

    if (move_local(socket, plan)) {
        network_report_missing(plan, &before);
        return 0;
    }
    /* The remote end moves only if it is in the image, too. A foreign peer may have the same
     * address by chance. */
    if (socket->role == ROLE_INSIDE || socket->role == ROLE_DATAGRAM)
        move_remote(socket, plan);
    move_interface(socket, plan);
    saved_socket_store(socket);
    summary->moved += !network_address_equal(&before, &socket->local.address);
    return check_link_local(socket, error);
}

int network_move_addresses(struct saved_sockets *saved, const struct network_plan *plan,
                           struct network_summary *summary, struct error *error)
{
    int r = 0;

    for (size_t i = 0; i < saved->count && r == 0; i++) {
        /* This comes first: a connection to another member of the group is not foreign, and must
         * move. */
        move_peer(&saved->sockets[i], plan);
        if (!is_not_moved(&saved->sockets[i], plan))
            r = move_socket(&saved->sockets[i], plan, summary, error);
    }
    return r;
}
