/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ends our connections to a workload. The side that closes a TCP connection first keeps its port in
 * TIME-WAIT for a minute, and a server without SO_REUSEADDR can't listen on such a port again.
 */
#pragma once

/* Closes a connected stream socket so that no TIME-WAIT is left at the server. A server that still
 * reads sees an ordinary end, unless it has shut its own direction down. Waits up to 20 ms. Does
 * nothing if `*fd` is negative, and sets it to -1. */
void client_socket_close(int *fd);
