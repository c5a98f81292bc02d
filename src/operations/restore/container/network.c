/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adapts the sockets to the target's network, which the restored processes will use. CRIU's images
 * of the sockets are rewritten in the restore's own copy (host/criu/sockets/rewrite.h); the
 * snapshot is not changed. A child process in the target's network does this, and also keeps the
 * ports that the restore needs. It ends when this process closes its socket, however that happens.
 */
#include <errno.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/error-packet.h"
#include "base/basic/ipc.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/proc/sockets.h"
#include "host/criu/sockets/ports.h"
#include "host/criu/sockets/rewrite.h"
#include "operations/restore/container/target.h"

enum { MOVES_MAXIMUM = 256, CLONE_BYTES = 6 };

/* "fe80::1%eth0" is an address with an interface. */
static int parse_address(const char *text, struct network_address *ret_address,
                         char **ret_interface)
{
    CLEANUP(free_ptr) char *copy = text_copy(text);
    char *percent = strchr(copy, '%');

    if (percent)
        *percent++ = 0;
    if (network_address_parse(copy, ret_address) < 0)
        return -EINVAL;
    *ret_interface = text_copy_or_null(percent);
    return 0;
}

static bool is_same_kind(const struct network_address *a, const struct network_address *b)
{
    return network_address_is_ipv4(a) == network_address_is_ipv4(b) &&
           network_address_is_link_local(a) == network_address_is_link_local(b);
}

struct local_address {
    struct network_address address;
    char *interface;
};

static size_t parse_list(const json_t *list, struct local_address *addresses)
{
    size_t count = 0;

    for (size_t i = 0; i < json_array_size(list) && count < MOVES_MAXIMUM; i++) {
        const char *text = json_string_value(json_array_get(list, i));

        if (text &&
            parse_address(text, &addresses[count].address, &addresses[count].interface) == 0)
            count++;
    }
    return count;
}

/* Returns the new address for an old one: the n-th address of a kind is replaced by the n-th one of
 * the same kind. */
static const struct local_address *find_new_address(const struct local_address *from, size_t index,
                                                    const struct local_address *to, size_t to_count)
{
    size_t nth = 0;

    for (size_t i = 0; i < index; i++)
        nth += is_same_kind(&from[i].address, &from[index].address);
    for (size_t i = 0; i < to_count; i++) {
        if (is_same_kind(&to[i].address, &from[index].address) && nth-- == 0)
            return &to[i];
    }
    return NULL;
}

struct addresses {
    const struct container_restore *restore;
    struct local_address from[MOVES_MAXIMUM], to[MOVES_MAXIMUM];
    struct network_move moves[MOVES_MAXIMUM];
    size_t move_count;
    struct network_peer *peers;
    size_t peer_count;
};

static void addresses_free(struct addresses *all)
{
    for (size_t i = 0; i < MOVES_MAXIMUM; i++) {
        free(all->from[i].interface);
        free(all->to[i].interface);
    }
    free(all->peers);
    free(all);
}

DEFINE_CLEANUP(free_addresses, struct addresses *, addresses_free)

static void pair_addresses(const struct container_restore *restore, struct addresses *all)
{
    size_t from_count = parse_list(restore->common.saved->container.addresses, all->from);
    size_t to_count = parse_list(restore->target.addresses, all->to);

    for (size_t i = 0; i < from_count; i++) {
        const struct local_address *to = find_new_address(all->from, i, all->to, to_count);

        if (to)
            all->moves[all->move_count++] =
                (struct network_move){.from = all->from[i].address,
                                      .to = to->address,
                                      .from_interface = all->from[i].interface,
                                      .to_interface = to->interface};
    }
}

/* `moves`: {OLD: NEW} for the addresses of each member. */
static int find_peer(const json_t *connection, const json_t *moves, struct network_peer *ret_peer,
                     struct error *error)
{
    size_t member = (size_t)json_integer_value(json_object_get(connection, "member"));
    const char *old = json_member_text(connection, "address");
    struct network_address from, to;
    int r = network_address_parse(old, &from);

    if (r == 0 && network_address_is_loopback(&from)) /* containers of one pod */
        to = from;
    else if (r != 0 ||
             network_address_parse(json_member_text(json_array_get(moves, member), old), &to) < 0 ||
             !is_same_kind(&from, &to))
        return error_set(error, "address-missing", EADDRNOTAVAIL,
                         "The target of member %zu of the group has no address for %.60s", member,
                         old);
    *ret_peer = (struct network_peer){
        .inode = (uint32_t)json_integer_value(json_object_get(connection, "inode")), .address = to};
    return 0;
}

/* The members of a group exchange their new addresses, for the connections between them. */
static int find_peers(const struct restore *restore, struct addresses *all, struct error *error)
{
    const json_t *connections = restore->group_record.connections;
    json_auto_t *own = json_object(), *moves = NULL;
    int r;

    for (size_t i = 0; i < all->move_count; i++) {
        CLEANUP(free_ptr) char *from = network_address_text(&all->moves[i].from);
        CLEANUP(free_ptr) char *to = network_address_text(&all->moves[i].to);

        (void)json_object_set_new(own, from, json_string(to));
    }
    r = restore_group_exchange(restore, own, &moves, error);
    all->peer_count = json_array_size(connections);
    all->peers = allocate((all->peer_count + 1) * sizeof *all->peers);
    for (size_t i = 0; r == 0 && i < all->peer_count; i++)
        r = find_peer(json_array_get(connections, i), moves, &all->peers[i], error);
    return r;
}

/* Returns a new list with the names of abstract unix sockets. Another process in the target's
 * network may use the same ones. */
static json_t *read_abstract_names(const json_t *sockets)
{
    const json_t *list = json_object_get(sockets, "unix");
    json_t *names = json_array();

    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *entry = json_array_get(list, i);

        if (text_equal(json_member_text(entry, "kind"), "abstract"))
            (void)json_array_append(names, json_object_get(entry, "name"));
    }
    return names;
}

/* Refuses a name that another process already uses. */
static int check_names_are_free(const json_t *names, struct error *error)
{
    struct socket_table table = SOCKET_TABLE_INIT;
    int r = socket_table_read(getpid(), &table, error);

    for (size_t i = 0; r == 0 && i < json_array_size(names); i++) {
        const char *name = json_string_value(json_array_get(names, i));

        for (size_t k = 0; r == 0 && k < table.count; k++) {
            if (table.entries[k].family == AF_UNIX && text_equal(table.entries[k].name, name))
                r = error_set(error, "address-taken", EADDRINUSE,
                              "Another process of the target's network has the unix socket %s",
                              name);
        }
    }
    socket_table_done(&table);
    return r;
}

static int check_abstract_names(int images, struct error *error)
{
    json_t *sockets = NULL, *names;
    int r = network_describe(images, &sockets, error);

    if (r < 0)
        return r;
    names = read_abstract_names(sockets);
    json_decref(sockets);
    /* The kernel takes a while to list the sockets of a network. */
    r = json_array_size(names) > 0 ? check_names_are_free(names, error) : 0;
    json_decref(names);
    return r;
}

static char *make_clone_name(void)
{
    unsigned char random[CLONE_BYTES];

    if (getrandom(random, sizeof random, 0) != (ssize_t)sizeof random)
        return text_format("%d", (int)getpid());
    return text_format("%02x%02x%02x%02x%02x%02x", random[0], random[1], random[2], random[3],
                       random[4], random[5]);
}

static int rewrite_images(const struct addresses *all, struct port_reservation *ports,
                          struct error *error)
{
    int images = all->restore->common.images;
    CLEANUP(free_ptr) char *clone = make_clone_name();
    const struct network_plan plan = {.moves = all->moves,
                                      .move_count = all->move_count,
                                      .peers = all->peers,
                                      .peer_count = all->peer_count,
                                      .foreign = FOREIGN_CLOSE,
                                      .reserve = port_reservation_add,
                                      .context = ports,
                                      .clone = clone};
    struct network_summary summary;

    return network_rewrite(images, images, &plan, &summary, error);
}

static int adapt_images(const struct addresses *all, struct port_reservation *ports,
                        struct error *error)
{
    const struct container_restore *restore = all->restore;
    CLEANUP(close_fd) int network = -1;
    int r = namespace_open(restore->target.process, NAMESPACE_NETWORK, &network, error);

    if (r < 0)
        return r;
    /* Only a process in the target's network can see which addresses and ports are free there. */
    if (setns(network, CLONE_NEWNET) < 0)
        return error_set(error, "namespace-enter", errno, "Can't enter the target's network");
    r = check_abstract_names(restore->common.images, error);
    return r < 0 ? r : rewrite_images(all, ports, error);
}

/* Runs in the child: rewrites the images, reports the result, and then keeps the ports until they
 * are not needed any more. */
static int keep_ports(int socket, void *context)
{
    struct port_reservation ports = PORT_RESERVATION_INIT;
    struct error_packet packet;
    struct error error = ERROR_INIT;
    char byte;
    int r = adapt_images(context, &ports, &error);

    error_pack(r, &error, &packet);
    (void)ipc_send(socket, &packet, error_packet_length(&packet), NULL, 0);
    (void)prctl(PR_SET_NAME, "stasis-ports");
    (void)ipc_receive(socket, &byte, sizeof byte, NULL, 0, IPC_WAIT_FOREVER);
    port_reservation_done(&ports);
    error_done(&error);
    return 0;
}

int target_adapt_network(struct container_restore *restore, struct error *error)
{
    struct error_packet packet;
    ssize_t length;
    CLEANUP(free_addresses) struct addresses *all = allocate(sizeof *all);
    int r;

    all->restore = restore;
    pair_addresses(restore, all);
    r = find_peers(&restore->common, all, error);
    if (r == 0)
        r = leaf_start(keep_ports, all, LEAF_DIES_WITH_PARENT, &restore->port_keeper, error);
    if (r < 0)
        return r;
    length =
        ipc_receive(restore->port_keeper.socket, &packet, sizeof packet, NULL, 0, IPC_WAIT_FOREVER);
    if (length <= 0)
        return error_set(error, "system", length < 0 ? (int)length : ECONNRESET,
                         "The process that rewrites images ended");
    return error_unpack(&packet, (size_t)length, error);
}
