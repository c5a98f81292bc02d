/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The TCP, UDP and unix sockets of a network namespace, with their states and peers. They are read
 * by netlink (sock_diag(7)) in the network namespace of a process. If that is not permitted, they
 * are read from /proc/PID/net, which does not show the peers of unix sockets.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "base/proc/tree.h"

/* The numbers of the kernel (include/net/tcp_states.h). Unix sockets use three of them. */
enum socket_state {
    SOCKET_ESTABLISHED = 1,
    SOCKET_SYN_SENT,
    SOCKET_SYN_RECEIVED,
    SOCKET_FIN_WAIT1,
    SOCKET_FIN_WAIT2,
    SOCKET_TIME_WAIT,
    SOCKET_CLOSED,
    SOCKET_CLOSE_WAIT,
    SOCKET_LAST_ACK,
    SOCKET_LISTENING,
    SOCKET_CLOSING,
};

struct socket_entry {
    int family;     /* AF_INET, AF_INET6, AF_UNIX */
    int type;       /* SOCK_STREAM, SOCK_DGRAM, SOCK_SEQPACKET */
    int state;      /* enum socket_state, or an unknown number */
    uint32_t inode; /* 0: no process has it open (not yet accepted, or closed and lingering) */
    uint32_t receive_queue, send_queue;

    /* AF_INET and AF_INET6. IPv4 addresses are mapped to IPv6 (::ffff:a.b.c.d). */
    uint8_t local[16], remote[16];
    uint16_t local_port, remote_port;
    bool dual_stack;   /* an IPv6 listener that is known to accept IPv4, too */
    bool has_md5_keys; /* TCP_MD5SIG; only known with CAP_NET_ADMIN */

    /* AF_UNIX */
    uint32_t peer;     /* inode of the peer; 0: not connected, or unknown */
    char *name;        /* path, or '@' and an abstract name; NULL: unnamed; owned */
    uint32_t *pending; /* of a listening socket: inodes of clients not yet accepted; owned */
    size_t pending_count;
    dev_t file_device;   /* of the file to which it is bound */
    uint32_t file_inode; /* its lower 32 bits; 0: it has no file, or that is unknown */
};

struct socket_table {
    struct socket_entry *entries; /* by inode, ascending */
    size_t count;
    bool peers_known; /* of unix sockets */
};

#define SOCKET_TABLE_INIT ((struct socket_table){0})

/* The maximum number of sockets in a namespace. More are an error (-EFBIG). */
#define SOCKET_TABLE_MAX ((size_t)1 << 20)

/* Reads all sockets in the network namespace of a process. May fork a child that enters the
 * namespace, so the calling process must not have threads. "process-gone", "process-unreadable". */
int socket_table_read(pid_t pid, struct socket_table *ret, struct error *error);
void socket_table_done(struct socket_table *table);

/* Whether it is certain that nobody listens on a TCP port in the network namespace of a process.
 * This is much faster than socket_table_read(), for which the kernel walks all slots of its table
 * of connections. It may fork in the same way. */
bool socket_port_is_silent(pid_t pid, uint16_t port);

/* Returns the socket with this inode number, or NULL. */
const struct socket_entry *socket_table_find(const struct socket_table *table, uint64_t inode);

/* Returns the other end of a TCP connection if it is in the same namespace, else NULL. */
const struct socket_entry *socket_table_tcp_peer(const struct socket_table *table,
                                                 const struct socket_entry *entry);

/* Format the address of a socket and of its peer: "127.0.0.1:80", "[::1]:80" or a unix name. The
 * caller frees the text. */
char *socket_local_text(const struct socket_entry *entry);
char *socket_remote_text(const struct socket_entry *entry);

/* Finds a process for each of `inodes` that has this socket or pipe open; `prefix` is "socket" or
 * "pipe". Ignores processes in `except` (may be NULL), those that they have started since it was
 * read, and those that the caller may not inspect. 0: no process found. */
void descriptor_owners_find(const char *prefix, const uint64_t *inodes, size_t count,
                            const struct process_tree *except, pid_t *ret_pids);

/* The same among the processes of a tree. */
void descriptor_owners_find_in(const char *prefix, const uint64_t *inodes, size_t count,
                               const struct process_tree *tree, pid_t *ret_pids);

/* Some sockets of a network namespace, and whether the processes of a tree have them. */
struct chosen_sockets {
    struct socket_table table;
    uint64_t *inodes;
    pid_t *owners; /* 0: not a process of the tree */
    size_t count;
};

/* Reads those in the namespace of `root` that a process has open and `is_chosen` accepts. The
 * caller releases `sockets` also after a failure. Errors: as of socket_table_read(). */
int chosen_sockets_read(pid_t root, bool (*is_chosen)(const struct socket_entry *, const void *),
                        const void *context, struct chosen_sockets *sockets, struct error *error);
const struct socket_entry *chosen_socket_at(const struct chosen_sockets *sockets, size_t index);
void chosen_sockets_done(struct chosen_sockets *sockets);

/* The parsers, for tests. They append to `table` without sorting it, and modify `text`. */
int socket_parse_messages(const void *data, size_t length, int type, struct socket_table *table,
                          bool *ret_done);
int socket_parse_inet(char *text, int family, int type, struct socket_table *table);
int socket_parse_unix(char *text, struct socket_table *table);
void socket_table_sort(struct socket_table *table);
