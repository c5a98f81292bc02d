/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/confine/injected.h"

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <unistd.h>

#include "base/basic/page.h"
#include "host/criu/inside/core/inside.h"

/* Lines of /proc/<pid>/maps: "55d0c000-55d0e000 r-xp 00002000 08:01 1234   /bin/cat". */
static bool is_private_mapping(FILE *maps, uint64_t address)
{
    char *line = NULL, *rest;
    size_t size = 0;
    bool found = false, private = false;

    while (!found && getline(&line, &size, maps) > 0) {
        uint64_t start = strtoull(line, &rest, 16), end = 0;

        if (*rest == '-')
            end = strtoull(rest + 1, &rest, 16);
        found = address >= start && address < end;
        private = found && strlen(rest) > 4 && rest[4] == 'p';
    }
    free(line);
    return private;
}

/* Whether an address is in a private mapping of a process. */
static bool is_private_memory(pid_t thread, uint64_t address)
{
    char path[64];
    FILE *maps;
    bool private;
    int fd;

    (void)snprintf(path, sizeof path, "/proc/%d/maps", (int)thread);
    fd = open64(path, O_RDONLY | O_CLOEXEC);
    maps = fd < 0 ? NULL : fdopen(fd, "r");
    if (!maps)
        return false;
    private = is_private_mapping(maps, address);
    (void)fclose(maps);
    return private;
}

int injected_before_request(long request, pid_t thread, const void *address)
{
    static pid_t last_thread;
    static uint64_t last_page;
    uint64_t page = (uintptr_t)address & ~(uint64_t)(PAGE - 1);

    /* CRIU writes to the same page many times. All threads that could map something else there are
     * stopped meanwhile, so one look at each page is enough. */
    if ((request != PTRACE_POKETEXT && request != PTRACE_POKEDATA) ||
        (thread == last_thread && page == last_page))
        return 0;
    if (!is_private_memory(thread, (uintptr_t)address)) {
        if (print_on_level)
            print_on_level(1, "Error (stasis): the first code of process %d is shared memory\n",
                           (int)thread);
        return -EPERM;
    }
    last_thread = thread;
    last_page = page;
    return 0;
}
