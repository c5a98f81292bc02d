/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages between processes of this project. A message is a body and descriptors (SCM_RIGHTS),
 * sent over a unix socket that preserves message boundaries (SOCK_SEQPACKET, unix(7)). Depends on
 * the C library only, because the plugin that CRIU loads uses it. Errors are sent as struct
 * error_packet (base/basic/error-packet.h).
 */
#pragma once

#include <stddef.h>
#include <sys/types.h>
#include <sys/uio.h>

enum {
    IPC_DESCRIPTORS_MAXIMUM = 253, /* in one message: SCM_MAX_FD of the kernel */
    IPC_WAIT_FOREVER = -1,
};

/* Creates a connected pair of close-on-exec sockets. Returns 0 or a negative errno. */
int ipc_pair(int *ret_near, int *ret_far);

/* Sends one message, without raising SIGPIPE. The kernel duplicates the descriptors; the caller
 * keeps its own. Returns 0 or a negative errno (-EPIPE: the peer has closed its socket). */
int ipc_send(int socket, const void *body, size_t length, const int *fds, size_t fd_count);

/* The same for an untrusted peer, which may never read: returns -EAGAIN instead of blocking when
 * the socket's buffer is full. */
int ipc_send_at_once(int socket, const void *body, size_t length, const int *fds, size_t fd_count);

/* The same for a body that consists of several parts. */
int ipc_send_parts(int socket, const struct iovec *parts, size_t part_count, const int *fds,
                   size_t fd_count);

/*
 * Receives one message. Waits up to `timeout_msec` (0: does not wait, IPC_WAIT_FOREVER: no limit).
 * Returns the length of the body, 0 when the peer has closed its socket, -EAGAIN when no message
 * arrived in time, or another negative errno. -EMSGSIZE: the body is longer than `maximum` or there
 * are more than `fd_maximum` descriptors; the message is discarded.
 *
 * `ret_fds` has `fd_maximum` entries. They are set to the received descriptors, which are
 * close-on-exec and which the caller closes, and to -1 after these. If the message should carry no
 * descriptors, pass NULL and 0.
 */
ssize_t ipc_receive(int socket, void *body, size_t maximum, int *ret_fds, size_t fd_maximum,
                    int timeout_msec);

/* Makes the kernel record the sender of each message that arrives on this socket (SO_PASSCRED).
 * Returns 0 or a negative errno. */
int ipc_identify_senders(int socket);

/* Like ipc_receive(), and sets `ret_sender` to the pid of the sender in this process's pid
 * namespace. 0: the sender is not visible in it, or sent the message before
 * ipc_identify_senders(). */
ssize_t ipc_receive_from(int socket, void *body, size_t maximum, int *ret_fds, size_t fd_maximum,
                         int timeout_msec, pid_t *ret_sender);
