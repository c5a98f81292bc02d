/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a TCP connection alive while its other end does not exist yet.
 *
 * CRIU restores both ends of a connection one after the other. The first one may send a packet
 * before the second one exists: the acknowledgement of a closed direction after 40 ms, or data that
 * nobody has acknowledged. The kernel answers with a reset, which would end the connection. So each
 * socket drops resets by a filter (socket(7), SO_ATTACH_FILTER) until all sockets exist.
 */
#pragma once

/* `socket`: any descriptor of a TCP socket. Returns 0 or a negative errno. */
int reset_filter_attach(int socket);

/* Does nothing to a socket that has no filter, or a filter of its program. */
int reset_filter_detach(int socket);
