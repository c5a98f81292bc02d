/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/queued-stream.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/basic/interrupt.h"
#include "base/basic/text.h"

enum { QUEUE_MAXIMUM = 16 << 20 };

struct output_queue {
    int fd;
    struct buffer text;
    size_t written;
};

/* O_NONBLOCK would also affect the shell that shares the descriptor. But a writable pipe takes
 * PIPE_BUF bytes at once. */
static void drain_output_queue(struct output_queue *queue, int timeout_msec)
{
    while (queue->written < queue->text.length) {
        struct pollfd waits[] = {{.fd = queue->fd, .events = POLLOUT},
                                 {.fd = interrupt_fd(), .events = POLLIN}};
        size_t left = queue->text.length - queue->written;
        ssize_t n;

        if (poll(waits, 2, timeout_msec) <= 0 || !waits[0].revents)
            return;
        n = write(queue->fd, queue->text.data + queue->written, left < PIPE_BUF ? left : PIPE_BUF);
        if (n < 0 && errno == EAGAIN)
            return;
        queue->written += n < 0 ? left : (size_t)n;
    }
    queue->written = queue->text.length = 0;
}

static ssize_t append_to_output_queue(void *cookie, const char *data, size_t length)
{
    struct output_queue *queue = cookie;

    (void)buffer_append(&queue->text, data, length);
    drain_output_queue(queue, 0);
    return (ssize_t)length;
}

static int close_output_queue(void *cookie)
{
    struct output_queue *queue = cookie;

    drain_output_queue(queue, -1);
    buffer_done(&queue->text);
    free(queue);
    return 0;
}

FILE *queued_stream_open(int fd)
{
    const cookie_io_functions_t functions = {.write = append_to_output_queue,
                                             .close = close_output_queue};
    struct output_queue *queue = allocate(sizeof *queue);
    FILE *stream;

    *queue = (struct output_queue){.fd = fd, .text = BUFFER_INIT(QUEUE_MAXIMUM)};
    stream = fopencookie(queue, "w", functions);
    if (stream)
        setlinebuf(stream);
    else
        free(queue);
    return stream;
}
