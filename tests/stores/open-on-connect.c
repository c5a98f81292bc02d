/* SPDX-License-Identifier: Apache-2.0 */
/* A library to preload. Before each connection to a server, it tries to open the files in
 * $OPEN_ON_CONNECT, which has colons between them, and reports the results. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Not from <sys/socket.h>, where the address is a union. */
int connect(int socket, const void *address, unsigned length);

int connect(int socket, const void *address, unsigned length)
{
    const char *list = getenv("OPEN_ON_CONNECT");
    char *copy = list ? strdup(list) : NULL, *rest = copy;

    for (const char *path; (path = strsep(&rest, ":"));) {
        int fd = open(path, O_RDONLY | O_CLOEXEC);

        (void)dprintf(STDERR_FILENO, "open %s: %s\n", path, strerror(fd < 0 ? errno : 0));
        if (fd >= 0)
            (void)close(fd);
    }
    free(copy);
    return (int)syscall(SYS_connect, socket, address, length);
}
