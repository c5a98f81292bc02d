/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/quirks/terminals.h"

#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <termios.h>
#include <unistd.h>

#include "base/proc/terminal-queue.h"
#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/inside.h"

enum {
    CRIU_BUFFER = 16384, /* the size of its first read from each end */
    PIECE = 256,         /* a terminal takes more in small writes than in large ones */
};

struct terminal_data {
    int fd;
    char *bytes; /* CRIU's buffer */
    size_t length;
};

static int drained_fd = -1; /* CRIU reads once more to see that no data are left */

/* Appends the result of one read. Returns its length, or -1 if nothing waits. */
static ssize_t read_terminal_data(struct terminal_data *data)
{
    /* CRIU takes a full buffer for an overflow. Another byte stays free for the end of a line. */
    ssize_t n = data->length + 2 < CRIU_BUFFER
                    ? syscall(SYS_read, data->fd, data->bytes + data->length,
                              CRIU_BUFFER - 2 - data->length)
                    : -1;

    if (n > 0)
        data->length += (size_t)n;
    return n;
}

/* Lets input pass unchanged, except for the ends of lines. */
static void disable_input_processing(int fd, struct termios settings, const char *bytes,
                                     size_t length)
{
    static const int special[] = {VERASE, VKILL, VWERASE, VLNEXT, VREPRINT, VSTART, VSTOP};

    settings.c_iflag &= ~(tcflag_t)(ICRNL | INLCR | IGNCR | ISTRIP | IUCLC | PARMRK | IXANY);
    settings.c_lflag &= ~(tcflag_t)(ECHO | ECHONL | ISIG);
    /* Only where needed: in packet mode, the master hears of a change of the last two. */
    for (size_t i = 0; i < sizeof special / sizeof special[0]; i++) {
        if (memchr(bytes, settings.c_cc[special[i]], length))
            settings.c_cc[special[i]] = _POSIX_VDISABLE;
    }
    (void)tcsetattr(fd, TCSANOW, &settings);
}

/* The kernel processes input in a worker thread, with the settings of that later time. poll(2)
 * waits for the worker only if no input is ready yet. */
static void await_terminal_input(int master)
{
    struct pollfd slave = {.fd = terminal_open_slave(master), .events = POLLIN};
    int before, waiting = -1;

    do {
        before = waiting;
        (void)poll(&slave, 1, 0);
        (void)poll(NULL, 0, 1);
    } while (ioctl(slave.fd, FIONREAD, &waiting) == 0 && waiting != before);
    if (slave.fd >= 0)
        (void)close(slave.fd);
}

/* Never waits, because nobody reads yet. Both ends show and change the settings of the slave. */
static ssize_t write_unprocessed(int fd, enum terminal_end end, const char *bytes, size_t length)
{
    int flags = fcntl(fd, F_GETFL);
    struct termios settings, plain;
    size_t done = 0;

    if (tcgetattr(fd, &settings) < 0 || fcntl(fd, F_SETFL, flags | O_NONBLOCK) < 0)
        return -1;
    plain = settings;
    plain.c_oflag &= ~(tcflag_t)OPOST;
    disable_input_processing(fd, plain, bytes, end == TERMINAL_MASTER ? length : 0);
    while (done < length) {
        long n =
            syscall(SYS_write, fd, bytes + done, length - done < PIECE ? length - done : PIECE);

        if (n <= 0)
            break;
        done += (size_t)n;
    }
    if (end == TERMINAL_MASTER)
        await_terminal_input(fd);
    (void)tcsetattr(fd, TCSANOW, &settings);
    (void)fcntl(fd, F_SETFL, flags);
    return (ssize_t)done;
}

static void copy_terminal_output(struct terminal_data *data)
{
    int packets = 0, slave = terminal_open_slave(data->fd);
    ssize_t n;

    if (slave < 0)
        return;
    (void)ioctl(data->fd, TIOCGPKT, &packets);
    while ((n = read_terminal_data(data)) > 0) {
        char *start = data->bytes + data->length - n;

        if (packets) { /* each read begins with a status byte */
            memmove(start, start + 1, (size_t)n - 1);
            data->length--;
        }
    }
    if (data->length > 0)
        (void)write_unprocessed(slave, TERMINAL_SLAVE, data->bytes, data->length);
    (void)close(slave);
}

static bool is_line_end(const struct termios *settings, cc_t byte)
{
    return byte == '\n' || (byte != _POSIX_VDISABLE &&
                            (byte == settings->c_cc[VEOL] || byte == settings->c_cc[VEOL2]));
}

static void copy_terminal_input(struct terminal_data *data)
{
    struct termios settings, raw;
    ssize_t n;

    if (tcgetattr(data->fd, &settings) < 0)
        return;
    /* In canonical mode, a line without its own end was ended by the EOF character. */
    while (settings.c_lflag & ICANON && (n = read_terminal_data(data)) >= 0) {
        if (n == 0 || !is_line_end(&settings, (cc_t)data->bytes[data->length - 1]))
            data->bytes[data->length++] = (char)settings.c_cc[VEOF];
    }
    /* An unfinished line can be read only without that mode. */
    raw = settings;
    raw.c_lflag &= ~(tcflag_t)ICANON;
    (void)tcsetattr(data->fd, TCSANOW, &raw);
    while (read_terminal_data(data) > 0) {
    }
    disable_input_processing(data->fd, settings, data->bytes, data->length);
    for (size_t i = 0; i < data->length; i++)
        (void)ioctl(data->fd, TIOCSTI, &data->bytes[i]);
    (void)tcsetattr(data->fd, TCSANOW, &settings);
}

/* CRIU writes to the descriptor that it restores, which may be open only for reading. */
static ssize_t restore_terminal_data(int fd, enum terminal_end end, const char *bytes,
                                     size_t length)
{
    char link[32];
    ssize_t n;

    if (end == TERMINAL_MASTER || (fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDONLY)
        return write_unprocessed(fd, end, bytes, length);
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    fd = raw_open(AT_FDCWD, link, O_WRONLY | O_NOCTTY | O_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    n = write_unprocessed(fd, end, bytes, length);
    (void)close(fd);
    return n;
}

bool terminals_replace_read(int fd, void *buffer, size_t size, ssize_t *ret)
{
    struct terminal_data data = {.fd = fd, .bytes = buffer};
    enum terminal_end end;

    if (fd >= 0 && fd == drained_fd) {
        drained_fd = -1;
        *ret = 0;
        return true;
    }
    if (size != CRIU_BUFFER || !getenv(INSIDE_SAVES_VARIABLE))
        return false;
    end = terminal_find_end(fd);
    if (end == TERMINAL_NONE)
        return false;
    if (terminal_queue_is_movable(fd, end))
        (end == TERMINAL_MASTER ? copy_terminal_output : copy_terminal_input)(&data);
    drained_fd = data.length > 0 ? fd : -1;
    *ret = (ssize_t)data.length;
    return true;
}

bool terminals_replace_write(int fd, const void *data, size_t size, ssize_t *ret)
{
    enum terminal_end end = size <= CRIU_BUFFER ? terminal_find_end(fd) : TERMINAL_NONE;

    if (end == TERMINAL_NONE)
        return false;
    /* A source has its data back already. */
    *ret =
        getenv(INSIDE_SAVES_VARIABLE) ? (ssize_t)size : restore_terminal_data(fd, end, data, size);
    return true;
}
