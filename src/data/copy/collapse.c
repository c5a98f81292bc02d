/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/collapse.h"

#include <errno.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/basic/clock.h"

#ifndef MADV_COLLAPSE
#define MADV_COLLAPSE 25
#endif

#define PAUSE_MINIMUM ((uint64_t)32 << 20)
#define PAUSE_MAXIMUM ((uint64_t)1 << 30)

/* A call takes from 0.1 ms per MiB, if the kernel only clears the memory, to 1.2 ms, if the host of
 * a virtual machine has to provide it first. This is processor time, because other programs may
 * interrupt the call. */
static const double slow_msec_per_mib = 0.6;

bool collapse_is_worthwhile(struct collapse_pace *pace, uint64_t size)
{
    if (pace->skip == 0)
        return true;
    pace->skip -= size < pace->skip ? size : pace->skip;
    return false;
}

int collapse_pages(struct collapse_pace *pace, int pidfd, void *memory, size_t size)
{
    struct iovec range = {memory, size};
    double begin = clock_thread_seconds();
    long r = pidfd < 0 ? madvise(memory, size, MADV_COLLAPSE)
                       : syscall(SYS_process_madvise, pidfd, &range, 1, MADV_COLLAPSE, 0);

    if (r < 0)
        return -errno;
    if ((clock_thread_seconds() - begin) * 1e3 < slow_msec_per_mib * (double)(size >> 20)) {
        pace->pause = 0;
        return 0;
    }
    pace->pause = pace->pause == 0              ? PAUSE_MINIMUM
                  : pace->pause < PAUSE_MAXIMUM ? pace->pause * 2
                                                : PAUSE_MAXIMUM;
    pace->skip = pace->pause;
    return 0;
}
