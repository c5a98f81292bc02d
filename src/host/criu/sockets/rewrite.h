/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changes addresses, ports and names of sockets for processes that are restored at another address,
 * in another network namespace, or as several copies in one. CRIU restores sockets exactly as they
 * were and has no hook for this, so its images are rewritten before it reads them. See
 * docs/network.md.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "host/criu/sockets/address.h"

/* An address of the source, and the one that replaces it, which may be the same. Both are IPv4 or
 * both are IPv6. */
struct network_move {
    struct network_address from, to;
    const char *from_interface; /* NULL: any. Distinguishes equal link-local addresses */
    /* NULL: the same. Sockets that are bound to the old interface move, too */
    const char *to_interface;
};

/* A connection whose other end is restored at the same time. Both ends keep their ports. */
struct network_peer {
    uint32_t inode;                 /* of the socket in the images */
    struct network_address address; /* of the other end, after the restore */
};

enum foreign_policy {
    FOREIGN_CLOSE,  /* to the program the peer is lost */
    FOREIGN_KEEP,   /* they are restored, for the same address and a peer that has waited */
    FOREIGN_REFUSE, /* "tcp-outside" */
};

struct port_request {
    int type; /* SOCK_STREAM, SOCK_DGRAM */
    struct network_address address;
    uint16_t port; /* the wanted port; 0: any */
    bool exact;    /* only checks whether exactly this port is free, and does not reserve it */
    bool v6_only;
    bool freebind;                  /* the address need not exist */
    bool reuse_address, reuse_port; /* for exact ports: options of the saved socket */
};

/*
 * Reserves a port in the network namespace of the restore until the restore has ended, so that CRIU
 * can still bind to it (SO_REUSEADDR, not listening). If the wanted port is in use, it reserves
 * another one, or returns -EADDRINUSE for an exact port. -EADDRNOTAVAIL when the address does not
 * exist. An implementation is port_reservation_add() in host/criu/sockets/ports.h.
 */
typedef int port_reserve_function(const struct port_request *request, uint16_t *ret_port,
                                  void *context);

struct network_plan {
    const struct network_move *moves;
    size_t move_count;
    const struct network_peer *peers;
    size_t peer_count;
    enum foreign_policy foreign; /* for all other connections to the outside */
    /* Connections inside the tree get new ports even if theirs are free. */
    bool fresh_ports;
    port_reserve_function *reserve; /* NULL: all ports stay, and are not checked */
    void *context;                  /* argument for `reserve` */
    /* Suffix that makes unix names unique that the kernel has chosen: at most 40 letters, digits,
     * '-' and '_'. NULL: they stay. */
    const char *clone;
};

struct network_summary {
    size_t moved;     /* sockets with a new address */
    size_t exchanged; /* changed ports */
    size_t inside;    /* connections with both ends in the images */
    size_t closed;    /* connections that were closed */
    size_t renamed;   /* unix sockets with a new name */
};

/*
 * Reads the sockets in the directory `images`, and writes the files that change (files.img and
 * tcp-stream-*.img) to the directory `output`. They replace those of the same names; `output` may
 * be `images`. Without changes no file is written. After a failure the files in `output` are of no
 * use. Errors: "address-missing" (the message lists all addresses), "address-link-local",
 * "address-taken", "address-pair", "port-unavailable", "tcp-outside", "clone-name", "socket-image".
 */
int network_rewrite(int images, int output, const struct network_plan *plan,
                    struct network_summary *ret, struct error *error);

/*
 * Describes the sockets, for people and for callers that make a plan:
 *
 *     {"addresses": [own ones that are neither wildcard nor loopback],
 *      "listeners": [{"address", "port", "family", "v6_only"}],
 *      "inside": [{"local", "remote", "state"}] (one for each end),
 *      "foreign": [{"local", "remote", "state", "unread", "unsent"}],
 *      "udp": [{"local", "remote"}], "other": [{"local"}],
 *      "unix": [{"name", "kind", "type", "listening"}]}
 *
 * "kind" is "path", "abstract" or "kernel" (chosen by the kernel or the CUDA library; these names
 * change for clones).
 */
int network_describe(int images, json_t **ret, struct error *error);
