/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/relay.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/basic/cleanup.h"

enum { PENDING_MAXIMUM = 1 << 20 };

struct relay relay_new(int to)
{
    return (struct relay){.from = -1, .to = to, .pending = BUFFER_INIT(PENDING_MAXIMUM)};
}

int relay_open(struct relay *relay)
{
    int ends[2];

    if (pipe2(ends, O_CLOEXEC) < 0)
        return -errno;
    relay->from = ends[0];
    (void)fcntl(relay->from, F_SETFL, O_NONBLOCK);
    return ends[1];
}

void relay_print(struct relay *relay, const char *line)
{
    (void)buffer_printf(&relay->pending, "%s\n", line);
}

struct pollfd relay_wait(const struct relay *relay)
{
    return relay->pending.length > 0 ? (struct pollfd){.fd = relay->to, .events = POLLOUT}
                                     : (struct pollfd){.fd = relay->from, .events = POLLIN};
}

static void write_pending(struct relay *relay)
{
    struct buffer *pending = &relay->pending;
    /* A writable pipe takes as much without blocking. */
    ssize_t written = write(relay->to, pending->data, MIN(pending->length, (size_t)PIPE_BUF));

    if (written < 0 && (errno == EAGAIN || errno == EINTR))
        return;
    /* The workload learns in the usual way that its reader has gone. After other errors, such as a
     * full disk, this piece is lost, and a later one may be written again. */
    if (written < 0 && errno == EPIPE)
        close_fd(&relay->from);
    pending->length -= written < 0 ? pending->length : (size_t)written;
    if (pending->length > 0)
        memmove(pending->data, pending->data + written, pending->length);
}

void relay_step(struct relay *relay)
{
    char piece[PIPE_BUF];
    ssize_t length;

    if (relay->pending.length > 0) {
        write_pending(relay);
        return;
    }
    length = read(relay->from, piece, sizeof piece);
    if (length > 0)
        (void)buffer_append(&relay->pending, piece, (size_t)length);
}

bool relay_is_empty(const struct relay *relay)
{
    int unread = 0;

    return relay->pending.length == 0 && (ioctl(relay->from, FIONREAD, &unread) < 0 || unread == 0);
}

void relay_done(struct relay *relay)
{
    close_fd(&relay->from);
    buffer_done(&relay->pending);
}
