/* SPDX-License-Identifier: Apache-2.0 */
/* Recognizes shared memory. Inline, because the library that is preloaded into CRIU needs it too.
 */
#pragma once

#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

/* Returns the device number of the kernel's internal tmpfs, or 0 if it is unknown. Shared anonymous
 * memory, memfds and segments of System V are files there, unless they use the huge page pool. */
static inline dev_t shmem_device(void)
{
    int fd = memfd_create("stasis-device", MFD_CLOEXEC);
    struct stat st;
    dev_t device = fd >= 0 && fstat(fd, &st) == 0 ? st.st_dev : 0;

    if (fd >= 0)
        (void)close(fd);
    return device;
}
