/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/access.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/proc/namespaces.h"
#include "base/proc/process.h"

void workload_access_done(struct workload_access *access)
{
    close_fd(&access->opener.root);
    close_fd(&access->opener.user_namespace);
    credentials_done(&access->user);
}

int workload_access_read(pid_t pid, struct workload_access *access, struct error *error)
{
    CLEANUP(close_fd) int process = -1;
    struct namespaces ours, theirs;
    int r = process_open(pid, &process, error);

    if (r == 0)
        r = credentials_read_at(process, pid, &access->user, error);
    if (r == 0)
        r = namespaces_read_at(process, &theirs, error);
    if (r == 0)
        r = namespaces_read(getpid(), &ours, error);
    if (r == 0 && ours.inode[NAMESPACE_USER] != theirs.inode[NAMESPACE_USER])
        r = namespace_open(process, NAMESPACE_USER, &access->opener.user_namespace, error);
    if (r < 0)
        return r;
    access->opener.user = &access->user;
    access->opener.root = openat(process, "root", O_PATH | O_DIRECTORY | O_CLOEXEC);
    return access->opener.root < 0 ? process_error(error, errno, pid, "the root directory") : 0;
}
