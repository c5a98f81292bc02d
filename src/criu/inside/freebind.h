/* SPDX-License-Identifier: Apache-2.0 */
/*
 * With IP_FREEBIND (ip(7)), a socket may have an address that the machine lacks. CRIU 4.2 binds
 * IPv4 sockets before it restores that option, and fails. So the addresses of such sockets are
 * recorded, each as a struct sockaddr_in, and the option is set before CRIU binds to one of them.
 */
#pragma once

#include <sys/socket.h>

#define FREEBIND_FILE "free-addresses"

/* Called when CRIU starts, with the directory of its images. */
void freebind_begin(int images);

/* Called when CRIU has found the option on a socket. Returns 0 or a negative errno. */
int freebind_save(int fd);

/* Called before CRIU binds a socket. */
void freebind_before_bind(int fd, const struct sockaddr *address);
