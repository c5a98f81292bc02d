/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/core/records.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/inside.h"

struct records records_open(int images, const char *name, size_t size)
{
    int file = openat(images, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    struct stat st;
    void *mapped;

    if (file < 0)
        return (struct records){0};
    if (fstat(file, &st) < 0 || st.st_size == 0 || (size_t)st.st_size % size)
        _exit(INSIDE_FAILED);
    mapped = mmap(NULL, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, file, 0);
    if (mapped == MAP_FAILED)
        _exit(INSIDE_FAILED);
    (void)close(file);
    return (struct records){mapped, (size_t)st.st_size / size};
}

int records_append(int images, const char *name, int *file, const void *record, size_t size)
{
    if (*file < 0)
        *file = fd_move_up(
            openat(images, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600));
    if (*file < 0)
        return -errno;
    return write(*file, record, size) == (ssize_t)size ? 0 : -ENOSPC;
}
