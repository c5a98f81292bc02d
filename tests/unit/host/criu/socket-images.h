/* SPDX-License-Identifier: Apache-2.0 */
/* Creates images of sockets, as CRIU writes them or as no CRIU does. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "base/basic/text.h"
#include "host/criu/sockets/rewrite.h"

struct fixture {
    char images_path[32], output_path[32];
    int images, output;
    struct buffer files;
    uint32_t next_id;
    struct network_summary summary;
    struct error error;
};

/* For tests of cmocka: `*state` is a fixture without sockets. */
int fixture_begin(void **state);
int fixture_end(void **state);

struct inet {
    const char *local, *remote; /* "[::ffff:1.2.3.4]" is told by `six` */
    uint16_t local_port, remote_port;
    uint32_t state, type, protocol;
    bool six, v6_only, freebind;
    char *device;
};

/* Returns the id of the socket, which is its inode as well. */
uint32_t fixture_add_inet(struct fixture *f, const struct inet *inet);
void fixture_add_unix(struct fixture *f, const char *name, size_t length);
void fixture_add_watches(struct fixture *f, size_t count); /* of one inotify descriptor */

/* Writes the queues of a TCP connection. */
void fixture_add_stream(struct fixture *f, uint32_t inode, const char *received, const char *sent);

/* Adds both ends of a connection. */
void fixture_add_pair(struct fixture *f, const char *one, uint16_t port, const char *other,
                      uint16_t other_port, bool six);
