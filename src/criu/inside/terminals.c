/* SPDX-License-Identifier: Apache-2.0 */
#include "criu/inside/terminals.h"

#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <termios.h>
#include <unistd.h>

#include "criu/inside/inside.h"

enum {
    QUEUE_MAXIMUM = 16384, /* the size of CRIU's buffer for one end */
    MASTER_MAJOR = 5,      /* /dev/ptmx; Documentation/admin-guide/devices.txt */
    MASTER_MINOR = 2,
    SLAVE_MAJOR = 136,
};

enum terminal_end { END_MASTER, END_SLAVE, END_NONE };

/* What was read from each end of the current terminal. CRIU reads one right after the other. */
static struct terminal_queue {
    bool taken;
    int fd;
    size_t length;
    char data[QUEUE_MAXIMUM];
} queues[2];

static int drained_fd = -1; /* CRIU reads once more to see that no data are left */

static enum terminal_end find_terminal_end(int fd)
{
    struct stat st;

    if (syscall(SYS_fstat, fd, &st) < 0 || !S_ISCHR(st.st_mode))
        return END_NONE;
    if (st.st_rdev == makedev(MASTER_MAJOR, MASTER_MINOR))
        return END_MASTER;
    return major(st.st_rdev) == SLAVE_MAJOR ? END_SLAVE : END_NONE;
}

/* Appends the result of one read. Returns its length, or -1 if nothing waits. */
static ssize_t read_into_queue(struct terminal_queue *queue)
{
    /* CRIU takes a full buffer for an overflow. Another byte stays free for the end of a line. */
    ssize_t n = queue->length + 2 < QUEUE_MAXIMUM
                    ? syscall(SYS_read, queue->fd, queue->data + queue->length,
                              QUEUE_MAXIMUM - 2 - queue->length)
                    : -1;

    if (n > 0)
        queue->length += (size_t)n;
    return n;
}

static void take_terminal_output(struct terminal_queue *queue)
{
    int packets = 0;
    ssize_t n;

    (void)ioctl(queue->fd, TIOCGPKT, &packets);
    while ((n = read_into_queue(queue)) > 0) {
        char *start = queue->data + queue->length - n;

        if (packets) { /* each read begins with a status byte */
            memmove(start, start + 1, (size_t)n - 1);
            queue->length--;
        }
    }
}

static bool is_line_end(const struct termios *settings, cc_t byte)
{
    return byte == '\n' || (byte != _POSIX_VDISABLE &&
                            (byte == settings->c_cc[VEOL] || byte == settings->c_cc[VEOL2]));
}

static void take_terminal_input(struct terminal_queue *queue)
{
    struct termios settings, raw;
    ssize_t n;

    if (tcgetattr(queue->fd, &settings) < 0)
        return;
    /* In canonical mode, a line without its own end was ended by the EOF character. */
    while (settings.c_lflag & ICANON && (n = read_into_queue(queue)) >= 0) {
        if (n == 0 || !is_line_end(&settings, (cc_t)queue->data[queue->length - 1]))
            queue->data[queue->length++] = (char)settings.c_cc[VEOF];
    }
    /* An unfinished line can be read only without that mode. */
    raw = settings;
    raw.c_lflag &= ~(tcflag_t)ICANON;
    (void)tcsetattr(queue->fd, TCSANOW, &raw);
    while (read_into_queue(queue) > 0) {
    }
    (void)tcsetattr(queue->fd, TCSANOW, &settings);
}

/* The kernel processes input in a worker thread, with the settings of that later time. poll(2)
 * waits for the worker only if no input is ready yet. */
static void await_terminal_input(int master)
{
    struct pollfd slave = {
        .fd = (int)syscall(SYS_ioctl, master, TIOCGPTPEER, O_RDONLY | O_NOCTTY | O_CLOEXEC),
        .events = POLLIN};
    int before, waiting = -1;

    do {
        before = waiting;
        (void)poll(&slave, 1, 0);
        (void)poll(NULL, 0, 1);
    } while (ioctl(slave.fd, FIONREAD, &waiting) == 0 && waiting != before);
    if (slave.fd >= 0)
        (void)close(slave.fd);
}

/* Both ends of a pseudo-terminal show and change the settings of its slave. */
static ssize_t write_unprocessed(int fd, enum terminal_end end, const void *data, size_t size)
{
    struct termios settings, plain;
    ssize_t n;

    if (size == 0 || tcgetattr(fd, &settings) < 0)
        return size == 0 ? 0 : -1;
    plain = settings;
    plain.c_oflag &= ~(tcflag_t)OPOST;
    plain.c_iflag &= ~(tcflag_t)(ICRNL | INLCR | IGNCR | ISTRIP | IUCLC | PARMRK);
    plain.c_lflag &= ~(tcflag_t)(ECHO | ECHONL | ISIG);
    plain.c_cc[VERASE] = plain.c_cc[VKILL] = plain.c_cc[VWERASE] = _POSIX_VDISABLE;
    plain.c_cc[VLNEXT] = plain.c_cc[VREPRINT] = _POSIX_VDISABLE;
    (void)tcsetattr(fd, TCSANOW, &plain);
    n = syscall(SYS_write, fd, data, size);
    if (end == END_MASTER)
        await_terminal_input(fd);
    (void)tcsetattr(fd, TCSANOW, &settings);
    return n;
}

static void return_terminal_queues(void)
{
    struct terminal_queue *output = &queues[END_MASTER], *input = &queues[END_SLAVE];

    (void)write_unprocessed(input->fd, END_SLAVE, output->data, output->length);
    (void)write_unprocessed(output->fd, END_MASTER, input->data, input->length);
    output->taken = input->taken = false;
}

bool terminals_replace_read(int fd, void *data, size_t size, ssize_t *ret)
{
    struct terminal_queue *queue;
    enum terminal_end end;

    if (fd >= 0 && fd == drained_fd) {
        drained_fd = -1;
        *ret = 0;
        return true;
    }
    end = size == QUEUE_MAXIMUM && getenv(INSIDE_SAVES_VARIABLE) ? find_terminal_end(fd) : END_NONE;
    if (end == END_NONE)
        return false;
    queue = &queues[end];
    *queue = (struct terminal_queue){.taken = true, .fd = fd};
    if (end == END_MASTER)
        take_terminal_output(queue);
    else
        take_terminal_input(queue);
    memcpy(data, queue->data, queue->length);
    *ret = (ssize_t)queue->length;
    drained_fd = queue->length > 0 ? fd : -1;
    if (queues[END_MASTER].taken && queues[END_SLAVE].taken)
        return_terminal_queues();
    return true;
}

bool terminals_replace_write(int fd, const void *data, size_t size, ssize_t *ret)
{
    enum terminal_end end = size < QUEUE_MAXIMUM ? find_terminal_end(fd) : END_NONE;

    if (end == END_NONE)
        return false;
    /* A source has its data back already. */
    *ret = getenv(INSIDE_SAVES_VARIABLE) ? (ssize_t)size : write_unprocessed(fd, end, data, size);
    return true;
}
