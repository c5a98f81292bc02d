/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/terminal-queue.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <termios.h>
#include <unistd.h>

#include "base/proc/terminals.h"

/* /dev/ptmx, see Documentation/admin-guide/devices.txt */
enum { PTMX_MINOR = 2 };

enum terminal_end terminal_find_end(int fd)
{
    struct stat st;

    if (fstat(fd, &st) < 0 || !S_ISCHR(st.st_mode))
        return TERMINAL_NONE;
    if (st.st_rdev == makedev(TTYAUX_MAJOR, PTMX_MINOR))
        return TERMINAL_MASTER;
    return pseudo_terminal_number(st.st_rdev) >= 0 ? TERMINAL_SLAVE : TERMINAL_NONE;
}

int terminal_open_slave(int master)
{
    return ioctl(master, TIOCGPTPEER, O_RDWR | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
}

/* Output returns by a write to the slave, which takes none after Ctrl-S. */
static bool can_return_output(int master)
{
    struct pollfd slave = {.fd = terminal_open_slave(master), .events = POLLOUT};
    bool writable = slave.fd >= 0 && poll(&slave, 1, 0) == 1 && slave.revents == POLLOUT;

    if (slave.fd >= 0)
        (void)close(slave.fd);
    return writable;
}

/* Input returns by TIOCSTI, which checks the caller's rights before it reads its argument. A line
 * without a newline needs the EOF character. */
static bool can_return_input(int slave)
{
    struct termios settings;

    return tcgetattr(slave, &settings) == 0 && !(settings.c_lflag & EXTPROC) &&
           (!(settings.c_lflag & ICANON) || settings.c_cc[VEOF] != _POSIX_VDISABLE) &&
           ioctl(slave, TIOCSTI, NULL) < 0 && errno == EFAULT;
}

bool terminal_queue_is_movable(int fd, enum terminal_end end)
{
    /* POLLPRI: a status waits in packet mode. POLLHUP: the other end is closed. */
    struct pollfd state = {.fd = fd, .events = POLLIN | POLLPRI};
    int waiting;

    if (end == TERMINAL_NONE || (fcntl(fd, F_GETFL) & O_ACCMODE) == O_WRONLY ||
        poll(&state, 1, 0) < 0 || state.revents & ~POLLIN || ioctl(fd, FIONREAD, &waiting) < 0)
        return false;
    /* FIONREAD omits an unfinished line, which may fill the rest. */
    if (end == TERMINAL_SLAVE)
        return waiting <= TERMINAL_QUEUE_MAXIMUM / 2 && can_return_input(fd);
    return waiting <= TERMINAL_QUEUE_MAXIMUM && can_return_output(fd);
}
