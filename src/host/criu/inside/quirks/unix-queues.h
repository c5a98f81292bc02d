/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CRIU saves the messages in a unix socket by peeking at one after the other (SO_PEEK_OFF,
 * socket(7)). CRIU 4.2 takes an empty message for the end of the queue, and drops the rest. It also
 * takes a pending error away from the process, and then fails.
 *
 * So CRIU gets a marker in place of each empty message, and never reads an error.
 *
 * Last seen to be needed with CRIU 4.2.1.
 */
#pragma once

#include <stdbool.h>
#include <sys/socket.h>

/* Whether recvmsg(2) with these flags is CRIU's peek at a queue. */
bool unix_queue_is_peek(int flags);

/* Replaces recvmsg(2) for such a peek, with the same results. */
ssize_t unix_queue_peek(int fd, struct msghdr *message, int flags);

/* Replaces sendmsg(2), by which CRIU fills the queues of restored sockets. */
ssize_t unix_queue_send(int fd, const struct msghdr *message, int flags);
