/* SPDX-License-Identifier: Apache-2.0 */
/* The connections of a process tree to other processes. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "base/proc/outputs.h"

struct capture_source;

/* A file whose other end is open outside the tree. CRIU calls it an external file. A restore
 * replaces it. */
struct external_file {
    char *key;       /* CRIU's name for it: "tty[…]", "pipe:[…]", "socket:[…]", "stdout" */
    char *dump_key;  /* its name while it is saved, "unix[…]"; NULL: the same */
    uint64_t socket; /* its inode; 0: it is no socket */
    bool is_output;  /* one of `outputs` */
    bool terminal;
    long terminal_number; /* N of /dev/pts/N */
    bool writes;          /* the tree writes to it */
    /* the standard descriptor (0 to 2) of the root process that refers to it; -1: none */
    int stdio;
};

struct connections {
    struct external_file *files;
    size_t file_count;
    struct outputs outputs; /* those of a workload's owner */
    /* addresses that the tree listens on: [{"tcp": "127.0.0.1:80"}, {"unix": "/path"}]; NULL:
     * none */
    json_t *names;
    bool tcp_outside; /* a TCP connection leads out of the tree */
};

/* Finds the connections of a running tree that `source` already lists. The caller frees the result
 * with connections_done(). Error: "outside-files". */
int connections_read(const struct capture_source *source, struct connections *ret_connections,
                     struct error *error);

/* Checks that the external terminals that were found while the tree ran are still external now that
 * it is frozen. Error: "terminal-changed". */
int connections_check_terminals(const struct capture_source *source, struct error *error);

/* Returns whether a restore replaces this socket, as it replaces pipes to other programs. */
bool connections_replace_socket(const struct connections *connections, uint64_t inode);

/* Returns the keys that CRIU needs to know, terminated by NULL. The caller frees the array, but not
 * the keys. */
const char **connections_external_keys(const struct connections *connections);

void connections_done(struct connections *connections);
