/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Listening sockets of Multipath TCP (Documentation/networking/mptcp.rst), which every server in Go
 * has since Go 1.24.
 *
 * CRIU (up to 4.2) refuses MPTCP. But a listener has no state beyond that of an ordinary one, and
 * the kernel lists it among the TCP sockets, too. So it is presented to CRIU as one, and CRIU
 * restores it as such. Clients with MPTCP then use TCP by themselves. Connections with MPTCP remain
 * refused.
 *
 * Last seen to be needed with CRIU 4.2.1.
 */
#pragma once

#include <sys/socket.h>

/* getsockopt(2), by which a listener with MPTCP looks like one with TCP. */
int mptcp_get_option(int fd, int level, int option, void *value, socklen_t *length);
