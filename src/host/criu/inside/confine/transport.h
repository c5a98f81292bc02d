/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Protects the sockets by which restored processes pass descriptors to each other.
 *
 * These are datagram sockets in the network namespace of the target. Other processes there can see
 * them and send to them. A datagram that CRIU does not expect ends the restore, and a full queue
 * makes the others wait.
 *
 * So each datagram begins with a secret that only CRIU and the processes that it has forked know.
 * The kernel drops all other datagrams before they are queued (socket(7), SO_ATTACH_FILTER). A
 * socket by which CRIU sends to itself drops everything until it is connected to itself. From then
 * on the kernel rejects other senders.
 */
#pragma once

#include <sys/socket.h>

/* Called before a socket is bound to an address, and after it was connected to one. Return 0, or -1
 * with errno. */
int transport_before_bind(int fd, const struct sockaddr *address, socklen_t length);
int transport_after_connect(int fd, const struct sockaddr *address, socklen_t length);
