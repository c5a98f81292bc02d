/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/core/descriptors.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { HIGH_FD = 800, FD_LIMIT = 1 << 20, TEXT_MAXIMUM = 1 << 30 };

int raw_open(int directory, const char *path, int flags, mode_t mode)
{
    return (int)syscall(SYS_openat, directory, path, flags, mode);
}

int fd_move_up(int fd)
{
    int high = fd < 0 ? -1 : fcntl(fd, F_DUPFD_CLOEXEC, HIGH_FD);

    if (fd >= 0)
        (void)close(fd);
    return high;
}

int fd_from_environment(const char *variable)
{
    const char *number = getenv(variable);
    char *end = NULL;
    long fd = number ? strtol(number, &end, 10) : -1;

    return end && end != number && *end == 0 && fd >= 0 && fd < FD_LIMIT ? (int)fd : -1;
}

char *fd_read_all(int fd, size_t *ret_length)
{
    size_t length = 0, capacity = 1 << 16;
    char *text = malloc(capacity);
    ssize_t n = 0;

    while (text && (n = read(fd, text + length, capacity - length)) > 0) {
        length += (size_t)n;
        if (length == capacity) {
            char *grown = capacity < TEXT_MAXIMUM ? realloc(text, capacity *= 2) : NULL;

            if (!grown)
                free(text);
            text = grown;
        }
    }
    if (n < 0) {
        free(text);
        return NULL;
    }
    *ret_length = length;
    return text;
}

int fd_of_text(const char *name, const char *text, size_t length)
{
    int fd = memfd_create(name, MFD_CLOEXEC);
    size_t done = 0;

    while (fd >= 0 && done < length) {
        ssize_t n = write(fd, text + done, length - done);

        if (n < 0) {
            (void)close(fd);
            return -1;
        }
        done += (size_t)n;
    }
    if (fd >= 0)
        (void)lseek(fd, 0, SEEK_SET);
    return fd;
}
