/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Options of sockets that CRIU does not save and a program can notice; see socket(7), ip(7),
 * ipv6(7), tcp(7), udp(7) and netlink(7). socket-options.c has the list. Only options that differ
 * from those of a new socket are recorded, and only those that differ from the restored socket are
 * set.
 */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"
#include "base/proc/credentials.h"
#include "base/proc/process.h"

/* Collects the options of all sockets of a stopped process tree. */
struct socket_reading;

/* The caller frees it with socket_reading_free(). */
struct socket_reading *socket_reading_new(void);
void socket_reading_free(struct socket_reading *reading);

/*
 * Adds a socket, once. It is the descriptor `fd` of the process `owner`, and `copy` is our own
 * descriptor for it. Error: "socket-option" if it has an option that can't be restored.
 */
int socket_reading_add(struct socket_reading *reading, const struct process *owner, int fd,
                       int copy, struct error *error);

/*
 * Sets the options of restored processes before they run. Process ids are those of the pid
 * namespace of the process `inside`; 0 means ours. `creator` is the process whose capabilities
 * decide on privileged options; NULL sets all of them. Error: "socket-option", with the option that
 * can't be set.
 */
int socket_options_apply(const json_t *list, pid_t inside, const struct credentials *creator,
                         struct error *error);
