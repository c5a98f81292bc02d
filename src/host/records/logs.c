/* SPDX-License-Identifier: Apache-2.0 */
#include "host/records/logs.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/snapshot/working-directory.h"
#include "host/records/directory.h"
#include "host/records/retention.h"

enum { LOGS_KEPT = 16, ATTEMPTS = 8 };

#define LOGS ".logs"
#define MEMORY_MAXIMUM "64m"

static int create_log_directory(int logs, const char *label)
{
    const struct retention newest = {.kept = LOGS_KEPT, .dated_by = "."};

    (void)directory_remove_all(logs, label);
    if (mkdirat(logs, label, 0700) < 0)
        return -errno;
    retention_apply(logs, &newest);
    return 0;
}

int logs_open(const char *state, const char *label, int users, char **ret_path, int *ret_fd,
              struct error *error)
{
    int memory, r = -ENOENT;

    /* logs_remove() of another process may remove the empty parent directory at any time. */
    for (int attempt = 0; attempt < ATTEMPTS && r == -ENOENT; attempt++) {
        CLEANUP(close_fd) int logs = state_directory_open(state, LOGS, true, error);

        if (logs < 0)
            return logs;
        r = create_log_directory(logs, label);
    }
    if (r < 0)
        return error_set(error, r == -ENOSPC ? "disk-full" : "system", r,
                         "Can't create %s/" LOGS "/%s", state, label);
    memory = working_directory_make(MEMORY_MAXIMUM, users, error);
    if (memory < 0)
        return memory;
    *ret_path = text_format("%s/" LOGS "/%s", state, label);
    *ret_fd = memory;
    return 0;
}

void logs_keep(const char *path, int fd, struct error *failure)
{
    CLEANUP(close_fd) int directory = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

    if (directory >= 0 && fd >= 0)
        (void)working_directory_copy(fd, directory, NULL);
    (void)rmdir(path); /* if it is empty, the message must not name it */
    if (failure && access(path, F_OK) == 0) {
        CLEANUP(free_ptr) char *before = failure->message;

        failure->message = text_format("%s (logs: %s)", before, path);
    }
}

void logs_remove(const char *path)
{
    CLEANUP(free_ptr) char *parent = text_copy(path);
    char *slash = strrchr(parent, '/');

    (void)directory_remove_all(AT_FDCWD, path);
    if (slash) {
        *slash = 0;
        (void)rmdir(parent);
    }
}
