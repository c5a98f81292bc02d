/* SPDX-License-Identifier: Apache-2.0 */
/*
 * With IP_FREEBIND (ip(7)), a socket may have an address that the machine lacks. CRIU 4.2 binds
 * IPv4 sockets before it restores that option, and fails. So the addresses of such sockets are
 * recorded, each as a struct sockaddr_in, and the option is set before CRIU binds to one of them.
 *
 * IP_TRANSPARENT allows such addresses, too, so CRIU sees IP_FREEBIND on these sockets.
 * host/state/socket-options.c restores the real values of both.
 *
 * Last seen to be needed with CRIU 4.2.1.
 */
#pragma once

#include <stdbool.h>
#include <sys/socket.h>

#define FREEBIND_FILE "free-addresses"

/* Called when CRIU starts, with the directory of its images. */
void freebind_begin(int images);

/* Whether these arguments of getsockopt(2) name the option, for IPv4 or IPv6. */
bool freebind_is_option(int level, int option);

/* Called when CRIU has read the option of a socket, with the first byte of its value. Returns 0 or
 * a negative errno. */
int freebind_save(int fd, char *value);

/* Called before CRIU binds a socket. */
void freebind_before_bind(int fd, const struct sockaddr *address);
