/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/core/losses.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "host/criu/inside/core/descriptors.h"

static int losses_directory = -1;

void losses_begin(int images)
{
    losses_directory = fd_move_up(dup(images));
}

int losses_add(const char *name)
{
    int fd = raw_open(losses_directory, name, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);

    if (fd < 0)
        return -errno;
    (void)close(fd);
    return 0;
}
