/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The kernel keeps a TCP connection for minutes after its process has ended, if data or the final
 * handshake are not acknowledged. Such an orphan of the source or of an earlier copy has the
 * addresses that the next restore needs.
 */
#pragma once

/* Aborts the orphans in this network namespace that have the addresses of a saved connection within
 * the machine, unless a process has one of its ends (SOCK_DESTROY of sock_diag(7)). `images`: the
 * directory of CRIU's images. If that fails, CRIU reports "connection-taken". */
void orphaned_connections_abort(int images);
