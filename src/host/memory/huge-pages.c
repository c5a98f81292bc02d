/* SPDX-License-Identifier: Apache-2.0 */
#include "host/memory/huge-pages.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/uio.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "host/gpu/driver/huge-pages.h"

enum { SETTING_MAXIMUM = 256 };

bool huge_pages_on_request(void)
{
    CLEANUP(free_ptr) char *setting = NULL;

    return file_read(AT_FDCWD, HUGE_PAGES_SETTING, SETTING_MAXIMUM, &setting, NULL) == 0 &&
           strstr(setting, "[madvise]");
}

int huge_pages_provide(struct collapse_pace *pace, pid_t pid, int pidfd, uint64_t start,
                       uint64_t end)
{
    uint64_t first = (start + HUGE_PAGE - 1) / HUGE_PAGE * HUGE_PAGE;
    uint64_t last = end / HUGE_PAGE * HUGE_PAGE;
    char zero = 0;

    if (first >= last || !collapse_is_worthwhile(pace, last - first))
        return 0;
    for (uint64_t at = first; at < last; at += HUGE_PAGE) {
        struct iovec from = {&zero, 1}, to = {(void *)(uintptr_t)at, 1};

        if (process_vm_writev(pid, &from, 1, &to, 1, 0) != 1)
            return -EFAULT;
    }
    return collapse_pages(pace, pidfd, (void *)(uintptr_t)first, last - first);
}
