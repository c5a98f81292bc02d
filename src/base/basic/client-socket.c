/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/client-socket.h"

#include <poll.h>
#include <sys/socket.h>

#include "base/basic/cleanup.h"

enum { SERVER_CLOSE_MSEC = 20, UNREAD_PIECES = 256 };

/*
 * If the server has closed, a reset removes what its kernel keeps of the connection. Otherwise we
 * close first, and the TIME-WAIT is on our own port. A reset would then be an error in the server's
 * next read, which not every server survives. Two ends that cross leave both sides in TIME-WAIT, so
 * a server gets a moment for the close that usually follows its answer.
 */
void client_socket_close(int *fd)
{
    static const struct linger reset = {.l_onoff = 1, .l_linger = 0};
    struct pollfd end = {.fd = *fd, .events = POLLRDHUP};
    char unread[4096];

    if (*fd < 0)
        return;
    (void)poll(&end, 1, SERVER_CLOSE_MSEC);
    /* Closing a socket with unread data would reset the connection. */
    for (int i = 0; i < UNREAD_PIECES && recv(*fd, unread, sizeof unread, MSG_DONTWAIT) > 0; i++) {
    }
    if (poll(&end, 1, 0) > 0)
        (void)setsockopt(*fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    close_fd(fd);
}
