/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/agent/executor/busy.h"

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "base/protocol/vocabulary.h"

enum { NAME_MAXIMUM = 64 };

void busy_notify_entrypoints(void)
{
    CLEANUP(free_ptr) pid_t *pids = NULL;
    size_t count = 0;

    (void)process_list(&pids, &count, NULL);
    for (size_t i = 0; i < count; i++) {
        CLEANUP(free_ptr) char *path = text_format("/proc/%d/comm", (int)pids[i]), *name = NULL;

        if (file_read(AT_FDCWD, path, NAME_MAXIMUM, &name, NULL) == 0 &&
            text_equal(name, PROCESS_WAITS "\n"))
            (void)kill(pids[i], SIGCHLD);
    }
}
