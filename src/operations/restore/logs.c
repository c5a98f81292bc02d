/* SPDX-License-Identifier: Apache-2.0 */
/* Handles CRIU's log of a restore: where it is, and whether it is kept. */
#include "host/records/logs.h"

#include <fcntl.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "operations/restore/steps.h"

enum { COPY_MAXIMUM = 1 << 30 };

static void copy_log(const struct restore *restore)
{
    const char *path = restore->options->criu_log;
    CLEANUP(close_fd) int from = -1, to = -1;

    if (!path || restore->logs < 0)
        return;
    from = openat(restore->logs, CRIU_RESTORE_LOG, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (from < 0)
        return;
    /* In a directory such as /tmp another user may have created a file of this name. */
    (void)unlink(path);
    to = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644);
    while (to >= 0 && sendfile(to, from, NULL, COPY_MAXIMUM) > 0) {
    }
}

void restore_finish_logs(const struct restore *restore, struct error *failure)
{
    if (!restore->logs_path)
        return;
    copy_log(restore);
    if (failure)
        logs_keep(restore->logs_path, restore->logs, failure);
    else
        logs_remove(restore->logs_path);
}
