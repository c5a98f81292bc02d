/* SPDX-License-Identifier: Apache-2.0 */
#include "proc/restricted-files.h"

#include <linux/capability.h>
#include <stdlib.h>
#include <string.h>

#include "basic/text.h"

static bool is_proc_file_named(const char *path, const char *const *names)
{
    for (; text_starts_with(path, "/proc/") && *names; names++) {
        if (text_equal(strrchr(path, '/') + 1, *names))
            return true;
    }
    return false;
}

bool proc_file_shows_kernel(const char *path)
{
    static const char *const names[] = {
        "iomem",      "ioports", "kallsyms", "kcore",    "kmsg",       "kpagecgroup", "kpagecount",
        "kpageflags", "modules", "pagemap",  "slabinfo", "timer_list", "vmallocinfo", NULL};

    return is_proc_file_named(path, names);
}

/* Only a process that may trace another one can open these files of it. While CRIU restores a
 * process, that has more capabilities than the container. */
static bool shows_process_memory(const char *path)
{
    static const char *const names[] = {"auxv", "environ", "mem", NULL};

    return is_proc_file_named(path, names);
}

bool proc_file_may_be_restricted(const char *path)
{
    return proc_file_shows_kernel(path) || shows_process_memory(path);
}

bool proc_file_is_restricted(const struct descriptor *descriptor, const struct process *owner,
                             const struct process *first)
{
    const char *path = descriptor->target;

    /* Runtimes mask some of these files with /dev/null. */
    if (descriptor->kind != DESCRIPTOR_FILE)
        return false;
    if (proc_file_shows_kernel(path))
        return !(first->capabilities >> CAP_SYS_ADMIN & 1);
    return shows_process_memory(path) && !(first->capabilities >> CAP_SYS_PTRACE & 1) &&
           strtol(path + strlen("/proc/"), NULL, 10) != owner->inner_pid;
}
