/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks for threads that wait in the middle of a large write. When a thread is stopped, as by
 * SIGSTOP, the kernel ends such a call with the number of bytes written so far (write(2)). That
 * also happens in a source that continues. Most programs then write the rest, but `python3 -u`
 * drops it.
 */
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "operations/capture/preflight/inspection.h"

static bool is_stream_descriptor(const struct inspected *inspected, uint64_t fd)
{
    FOR_EACH_DESCRIPTOR (descriptor, inspected) {
        if ((uint64_t)descriptor->fd == fd)
            return descriptor->kind == DESCRIPTOR_PIPE || descriptor->kind == DESCRIPTOR_FIFO ||
                   descriptor->kind == DESCRIPTOR_TERMINAL ||
                   descriptor->kind == DESCRIPTOR_OUTPUT || strstr(descriptor->protocol, "TCP") ||
                   text_equal(descriptor->protocol, "UNIX-STREAM");
    }
    return false;
}

static void check_waiting_write(struct inspection *inspection, const struct inspected *inspected,
                                pid_t thread)
{
    CLEANUP(free_ptr) char *path = text_format("task/%d/syscall", (int)thread), *text = NULL;
    uint64_t fd, bytes;
    char *rest;
    long number;

    /* "NUMBER 0xFD 0xBUFFER 0xBYTES ...", or "running" (proc_pid_syscall(5)) */
    if (file_read(inspected->directory, path, 4096, &text, NULL) < 0)
        return;
    number = strtol(text, &rest, 10);
    fd = strtoull(rest, &rest, 16);
    (void)strtoull(rest, &rest, 16);
    bytes = strtoull(rest, NULL, 16);
    /* Smaller writes to a pipe are atomic, and are repeated as a whole. */
    if ((number == SYS_write || number == SYS_sendto) && bytes > PIPE_BUF &&
        is_stream_descriptor(inspected, fd))
        finding_add(inspection, "write-interrupted", PREFLIGHT_WARN, inspected->process, NULL,
                    "it waits in a write to descriptor %d, which a checkpoint may cut short",
                    (int)fd);
}

void check_writes(struct inspection *inspection)
{
    FOR_EACH_PROCESS (inspected, inspection) {
        CLEANUP(free_ptr) pid_t *threads = NULL;
        size_t count = 0;

        if (process_threads(inspected->directory, &threads, &count, NULL) < 0)
            continue;
        for (size_t j = 0; j < count; j++)
            check_waiting_write(inspection, inspected, threads[j]);
    }
}
