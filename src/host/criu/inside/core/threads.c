/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/core/threads.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Returns the last number of a line of /proc/<pid>/status, which is the id in the innermost pid
 * namespace. */
static uint32_t innermost_id(const char *text, const char *name)
{
    const char *line = strstr(text, name), *end = line ? strchr(line + 1, '\n') : NULL;

    while (end && end > line && end[-1] >= '0' && end[-1] <= '9')
        end--;
    return end ? (uint32_t)strtoul(end, NULL, 10) : 0;
}

static int read_status(int proc, pid_t thread, char *text, size_t size)
{
    char path[32];
    ssize_t n;
    int fd;

    (void)snprintf(path, sizeof path, "%d/status", (int)thread);
    fd = openat(proc, path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    n = read(fd, text, size - 1);
    (void)close(fd);
    if (n <= 0)
        return -ESRCH;
    text[n] = 0;
    return 0;
}

int thread_ids_read(int proc, pid_t thread, struct thread_ids *ret)
{
    char text[8192];
    int r = read_status(proc, thread, text, sizeof text);

    if (r < 0)
        return r;
    ret->process = innermost_id(text, "\nNStgid:");
    ret->thread = innermost_id(text, "\nNSpid:");
    ret->main = ret->process == ret->thread;
    return ret->process && ret->thread ? 0 : -EBADMSG;
}

int thread_rights_read(int proc, pid_t thread, char ret[THREAD_RIGHTS_SIZE])
{
    char text[8192];
    int r = read_status(proc, thread, text, sizeof text);
    const char *start = r == 0 ? strstr(text, "\nCapInh:") : NULL;
    const char *end = start ? strstr(start, "\nCpus_allowed:") : NULL;

    if (r < 0)
        return r;
    if (!end || end - start >= THREAD_RIGHTS_SIZE)
        return -EBADMSG;
    memcpy(ret, start, (size_t)(end - start));
    ret[end - start] = 0;
    return 0;
}

uint64_t thread_locked_memory(int proc, pid_t thread)
{
    char text[8192];
    const char *line =
        read_status(proc, thread, text, sizeof text) == 0 ? strstr(text, "\nVmLck:") : NULL;

    return line ? strtoull(line + strlen("\nVmLck:"), NULL, 10) * 1024 : 0;
}
