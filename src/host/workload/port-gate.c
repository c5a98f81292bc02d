/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/port-gate.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netfilter/nfnetlink_queue.h>
#include <netinet/ip.h>
#include <netinet/ip6.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/proc/netfilter.h"
#include "base/proc/sockets.h"
#include "host/workload/gate-table.h"
#include "host/workload/pod-processes.h"

enum {
    FIRST_QUEUE = 21332, /* other programs count from 0 */
    QUEUE_TRIES = 1024,
    HEADER_BYTES = 128,
    IPV4_OFFSET = 12,
    PACKETS_AT_ONCE = 64,
    REFUSAL_MSEC = 200,
};

static void add_queue_message(struct netfilter_request *request, uint16_t type, uint16_t queue)
{
    netfilter_add_message(request, (uint16_t)(NFNL_SUBSYS_QUEUE << 8 | type), 0, AF_UNSPEC, queue);
}

static int configure_queue(const struct port_gate *gate, uint8_t command)
{
    const struct nfqnl_msg_config_params copy = {.copy_range = htonl(HEADER_BYTES),
                                                 .copy_mode = NFQNL_COPY_PACKET};
    struct netfilter_request request = {0};

    add_queue_message(&request, NFQNL_MSG_CONFIG, gate->queue);
    netfilter_add_data(&request, NFQA_CFG_CMD, &(struct nfqnl_msg_config_cmd){.command = command},
                       sizeof(struct nfqnl_msg_config_cmd));
    if (command == NFQNL_CFG_CMD_BIND)
        netfilter_add_data(&request, NFQA_CFG_PARAMS, &copy, sizeof copy);
    return netfilter_call(gate->packets, &request);
}

static int set_up_gate(struct port_gate *gate)
{
    int r = -EPERM; /* the answer for a queue of another socket */

    gate->packets = netfilter_open();
    gate->table = netfilter_open();
    if (gate->packets < 0 || gate->table < 0)
        return gate->packets < 0 ? gate->packets : gate->table;
    for (int i = 0; (r == -EPERM || r == -EBUSY) && i < QUEUE_TRIES; i++) {
        gate->queue = (uint16_t)(FIRST_QUEUE + i);
        r = configure_queue(gate, NFQNL_CFG_CMD_BIND);
        /* The table of a gate that has just opened may outlive its queue. */
        if (r == 0 && (r = gate_table_create(gate->table, gate->port, gate->queue)) < 0)
            (void)configure_queue(gate, NFQNL_CFG_CMD_UNBIND);
    }
    return r;
}

static bool listens_on_port(const struct socket_entry *entry, const void *port)
{
    return entry->family != AF_UNIX && entry->type == SOCK_STREAM &&
           entry->state == SOCKET_LISTENING && entry->local_port == *(const uint16_t *)port;
}

static void add_foreign_listener(struct port_gate *gate, uint64_t inode)
{
    if (gate->foreign_count < PORT_GATE_FOREIGN_MAXIMUM)
        gate->foreign[gate->foreign_count++] = inode;
}

/* Their programs may be in a pid namespace that this process can't see. */
static void find_earlier_listeners(struct port_gate *gate)
{
    CLEANUP(chosen_sockets_done) struct chosen_sockets sockets = {0};

    (void)chosen_sockets_read(getpid(), listens_on_port, &gate->port, &sockets, NULL);
    for (size_t i = 0; i < sockets.count; i++) {
        if (sockets.owners[i] == 0)
            add_foreign_listener(gate, sockets.inodes[i]);
    }
}

int port_gate_close(struct port_gate *gate, uint16_t port, struct error *error)
{
    struct port_gate closed = {.port = port, .container = gate->container};
    int r;

    if (gate->packets >= 0 && gate->port == port)
        return 0;
    if (closed.container == 0)
        find_earlier_listeners(&closed);
    r = set_up_gate(&closed);
    if (r < 0) {
        close_fd(&closed.table);
        close_fd(&closed.packets);
        return error_set(error, "source-no-gate", r,
                         "Can't keep clients from port %u with nftables and NFQUEUE", port);
    }
    port_gate_open(gate);
    *gate = closed;
    return 0;
}

/* The first packet of a connection. IPv4 addresses are mapped to IPv6. */
struct first_packet {
    uint32_t id;
    uint8_t source[16], destination[16];
    uint16_t source_port; /* 0: not known */
};

static void map_ipv4(const struct in_addr *address, uint8_t ret[16])
{
    memset(ret, 0, IPV4_OFFSET);
    ret[IPV4_OFFSET - 2] = ret[IPV4_OFFSET - 1] = 0xff;
    memcpy(ret + IPV4_OFFSET, address, sizeof *address);
}

static void parse_packet_headers(const uint8_t *data, size_t length, struct first_packet *packet)
{
    size_t tcp = length;
    struct ip6_hdr v6;
    struct ip v4;

    memcpy(&v4, data, sizeof v4);
    if (v4.ip_v == IPVERSION) {
        map_ipv4(&v4.ip_src, packet->source);
        map_ipv4(&v4.ip_dst, packet->destination);
        tcp = (size_t)v4.ip_hl * 4;
    } else if (length >= sizeof v6) {
        memcpy(&v6, data, sizeof v6);
        memcpy(packet->source, &v6.ip6_src, sizeof packet->source);
        memcpy(packet->destination, &v6.ip6_dst, sizeof packet->destination);
        tcp = v6.ip6_nxt == IPPROTO_TCP ? sizeof v6 : length;
    }
    if (tcp + 2 <= length)
        packet->source_port = (uint16_t)(data[tcp] << 8 | data[tcp + 1]);
}

static size_t receive_packets(int socket, struct first_packet packets[PACKETS_AT_ONCE])
{
    size_t count = 0;

    for (int i = 0; i < PACKETS_AT_ONCE; i++) {
        char message[2048];
        const ssize_t got = recv(socket, message, sizeof message, 0);
        const size_t length = got > 0 ? (size_t)got : 0;
        size_t bytes = 0;
        const void *id = netfilter_find(message, length, NFQA_PACKET_HDR, sizeof(uint32_t), NULL);
        const void *data = netfilter_find(message, length, NFQA_PAYLOAD, sizeof(struct ip), &bytes);

        /* ENOBUFS: the kernel has dropped packets, and their clients send them again. */
        if (got < 0 && errno != ENOBUFS)
            break;
        if (!id || !data)
            continue;
        packets[count] = (struct first_packet){0};
        memcpy(&packets[count].id, id, sizeof(uint32_t));
        parse_packet_headers(data, bytes, &packets[count++]);
    }
    return count;
}

static bool listens_or_connects(const struct socket_entry *entry, const void *port)
{
    return listens_on_port(entry, port) ||
           (entry->state == SOCKET_SYN_SENT && entry->remote_port == *(const uint16_t *)port);
}

static bool listener_takes(const struct socket_entry *listener, const uint8_t address[16])
{
    static const uint8_t any[16];
    uint8_t any_ipv4[16];
    bool is_ipv4;

    map_ipv4(&(struct in_addr){INADDR_ANY}, any_ipv4);
    is_ipv4 = memcmp(address, any_ipv4, IPV4_OFFSET) == 0;
    if (memcmp(listener->local, any, sizeof any) == 0)
        return !is_ipv4 || listener->dual_stack;
    return memcmp(listener->local, address, sizeof any) == 0 ||
           (is_ipv4 && memcmp(listener->local, any_ipv4, sizeof any) == 0);
}

/* It is not enough that no descendant has it. A process that is being killed shows no descriptors,
 * and CRIU passes sockets in messages. */
static bool is_foreign_listener(struct port_gate *gate, uint64_t inode)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    pid_t owner = 0;

    for (size_t i = 0; i < gate->foreign_count; i++) {
        if (gate->foreign[i] == inode)
            return true;
    }
    if (gate->container == 0 && process_tree_read(getpid(), &tree, NULL) == 0)
        descriptor_owners_find("socket", &inode, 1, &tree, &owner);
    if (owner != 0)
        add_foreign_listener(gate, inode);
    return owner != 0;
}

/* This looks at each process of the node. So it is left out while nothing listens, as when an
 * engine loads its model: all packets are refused then. */
static void find_owners_in_pod(struct port_gate *gate, struct chosen_sockets *sockets)
{
    CLEANUP(pod_processes_done) struct pod_processes processes = {0};
    bool has_listener = false;

    for (size_t i = 0; i < sockets->count; i++)
        has_listener |= chosen_socket_at(sockets, i)->state == SOCKET_LISTENING;
    if (!has_listener)
        return;
    processes = pod_processes_read(gate->container);
    descriptor_owners_find_in("socket", sockets->inodes, sockets->count, &processes.others,
                              sockets->owners);
    gate->foreign_count = 0;
    for (size_t i = 0; i < sockets->count; i++) {
        if (sockets->owners[i] != 0 && chosen_socket_at(sockets, i)->state == SOCKET_LISTENING)
            add_foreign_listener(gate, sockets->inodes[i]);
    }
    descriptor_owners_find_in("socket", sockets->inodes, sockets->count, &processes.own,
                              sockets->owners);
}

static bool is_own_connection(const struct chosen_sockets *sockets,
                              const struct first_packet *packet)
{
    for (size_t i = 0; i < sockets->count; i++) {
        const struct socket_entry *entry = chosen_socket_at(sockets, i);

        if (sockets->owners[i] != 0 && entry->state == SOCKET_SYN_SENT &&
            entry->local_port == packet->source_port &&
            memcmp(entry->local, packet->source, sizeof entry->local) == 0)
            return true;
    }
    return false;
}

/* Whether a listener of another program may get a packet; without `foreign`, any other one. */
static bool packet_has_listener(struct port_gate *gate, const struct chosen_sockets *sockets,
                                const struct first_packet *packet, bool foreign)
{
    for (size_t i = 0; i < sockets->count; i++) {
        const struct socket_entry *entry = chosen_socket_at(sockets, i);

        if (entry->state == SOCKET_LISTENING && listener_takes(entry, packet->destination) &&
            (sockets->owners[i] == 0 && is_foreign_listener(gate, entry->inode)) == foreign)
            return true;
    }
    return false;
}

/* The listeners are read again after the packets have passed, because the workload may have begun
 * to listen meanwhile. */
static void look_for_leak(struct port_gate *gate, const struct first_packet *passed, size_t count)
{
    CLEANUP(chosen_sockets_done) struct chosen_sockets sockets = {0};

    if (chosen_sockets_read(getpid(), listens_on_port, &gate->port, &sockets, NULL) < 0)
        gate->has_leaked = true;
    for (size_t i = 0; i < count && !gate->has_leaked; i++)
        gate->has_leaked = packet_has_listener(gate, &sockets, &passed[i], false);
}

static void send_verdict(const struct port_gate *gate, uint32_t id, bool passes)
{
    const struct nfqnl_msg_verdict_hdr verdict = {.verdict = htonl(passes ? NF_ACCEPT : NF_REPEAT),
                                                  .id = id};
    struct netfilter_request request = {0};

    add_queue_message(&request, NFQNL_MSG_VERDICT, gate->queue);
    netfilter_add_data(&request, NFQA_VERDICT_HDR, &verdict, sizeof verdict);
    if (!passes)
        netfilter_add_number(&request, NFQA_MARK, GATE_REFUSED_MARK);
    (void)send(gate->packets, request.data, request.length, 0);
}

static void answer_waiting_packets(struct port_gate *gate, bool pass)
{
    for (size_t i = 0; i < gate->waiting_count; i++)
        send_verdict(gate, gate->waiting[i], pass);
    gate->waiting_count = 0;
}

int port_gate_timeout(const struct port_gate *gate)
{
    const uint64_t now = clock_now_usec();

    if (gate->waiting_count == 0)
        return -1;
    return now < gate->refusal_usec ? (int)((gate->refusal_usec - now + 999) / 1000) : 0;
}

void port_gate_answer(struct port_gate *gate)
{
    struct first_packet packets[PACKETS_AT_ONCE], of_others[PACKETS_AT_ONCE];
    size_t other_count = 0;
    /* First, so that the sockets of their clients exist when the table is read. */
    const size_t count = receive_packets(gate->packets, packets);
    CLEANUP(chosen_sockets_done) struct chosen_sockets sockets = {0};

    if (count > 0)
        (void)chosen_sockets_read(getpid(), listens_or_connects, &gate->port, &sockets, NULL);
    if (gate->container > 0)
        find_owners_in_pod(gate, &sockets);
    if (port_gate_timeout(gate) == 0)
        answer_waiting_packets(gate, false);
    if (gate->waiting_count == 0)
        gate->refusal_usec = clock_now_usec() + REFUSAL_MSEC * UINT64_C(1000);
    for (size_t i = 0; i < count; i++) {
        const bool is_own = is_own_connection(&sockets, &packets[i]);
        /* Without any listener it is refused: the workload may listen by the time that it passes.
         */
        const bool passes = is_own || packet_has_listener(gate, &sockets, &packets[i], true);

        if (passes && !is_own)
            of_others[other_count++] = packets[i];
        if (passes || gate->waiting_count == PORT_GATE_WAITING_MAXIMUM)
            send_verdict(gate, packets[i].id, passes);
        else
            gate->waiting[gate->waiting_count++] = packets[i].id;
    }
    if (other_count > 0)
        look_for_leak(gate, of_others, other_count);
}

void port_gate_open(struct port_gate *gate)
{
    struct first_packet packets[PACKETS_AT_ONCE];

    if (gate->packets < 0)
        return;
    /* The kernel drops what still waits when the queue or the table ends. Its client would try
     * again only after a second. */
    answer_waiting_packets(gate, true);
    for (size_t i = 0, count = receive_packets(gate->packets, packets); i < count; i++)
        send_verdict(gate, packets[i].id, true);
    /* A child may still have the sockets. Without the queue, the table lets all packets pass. */
    (void)configure_queue(gate, NFQNL_CFG_CMD_UNBIND);
    close_fd(&gate->table);
    close_fd(&gate->packets);
}

bool tree_listens_on(pid_t root, uint16_t port)
{
    CLEANUP(chosen_sockets_done) struct chosen_sockets sockets = {0};

    (void)chosen_sockets_read(root, listens_on_port, &port, &sockets, NULL);
    for (size_t i = 0; i < sockets.count; i++) {
        if (sockets.owners[i] != 0)
            return true;
    }
    return false;
}
