/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/core/hooks.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/inside.h"

static struct hook_page *page;

void hooks_begin(void)
{
    int fd = fd_from_environment(INSIDE_HOOKS_VARIABLE);
    void *memory;

    if (fd < 0)
        return;
    memory = mmap(NULL, sizeof *page, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (memory == MAP_FAILED)
        _exit(INSIDE_FAILED);
    (void)close(fd);
    page = memory;
    page->fired[HOOK_START] = 1;
}

bool hook_fire(enum hook hook)
{
#if STASIS_FAULT_INJECTION
    const char *fault = getenv("STASIS_FAULT");

    if (fault && strncmp(fault, "hook-", strlen("hook-")) == 0 &&
        strcmp(fault + strlen("hook-"), hook_name(hook)) == 0)
        return false;
#endif
    if (page)
        (void)__atomic_fetch_add(&page->fired[hook], 1, __ATOMIC_RELEASE);
    return true;
}
