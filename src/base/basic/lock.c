/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/lock.h"

#include <errno.h>
#include <poll.h>
#include <sys/file.h>

#include "base/basic/cleanup.h"
#include "base/basic/interrupt.h"
#include "base/basic/leaf.h"

enum { CHECK_MSEC = 200 };

static int wait_for_lock(int socket, void *context)
{
    const int *fd = context;
    int r;

    (void)socket;
    do
        r = flock(*fd, LOCK_EX);
    while (r < 0 && errno == EINTR);
    return r < 0 ? errno : 0;
}

int lock_wait(int fd, struct error *error)
{
    CLEANUP(leaf_done) struct leaf leaf = LEAF_INIT;
    struct pollfd waits[2] = {{.events = POLLIN}, {.events = POLLIN}};
    int r;

    if (flock(fd, LOCK_EX | LOCK_NB) == 0)
        return 0;
    if (errno != EWOULDBLOCK)
        return error_set(error, "system", errno, "Can't lock a file");
    /* flock(2) can't wait for a lock and for a recorded signal at the same time, but poll(2) can
     * wait for the end of a process. So a child waits for the lock. It shares the open file
     * description with this process, which therefore has the lock when the child ends. */
    r = leaf_start(wait_for_lock, &fd, LEAF_DIES_WITH_PARENT, &leaf, error);
    if (r < 0)
        return r;
    waits[0].fd = leaf.socket;
    waits[1].fd = interrupt_fd();
    while ((r = interrupt_check(error)) == 0 && !waits[0].revents)
        (void)poll(waits, 2, CHECK_MSEC);
    if (r < 0) {
        leaf_done(&leaf);
        (void)flock(fd, LOCK_UN); /* the child may have got the lock in the meantime */
        return r;
    }
    r = leaf_finish(&leaf);
    return r == 0 ? 0 : error_set(error, "system", r, "Can't lock a file");
}
