/* SPDX-License-Identifier: Apache-2.0 */
/* Checks whether a restore could create a file. CRIU creates deleted files at their former paths
 * for a moment, with the directories that are missing. It also binds unix sockets. */
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/files/impersonation.h"
#include "operations/capture/preflight/inspection.h"

struct write_probe {
    int root;
    const char *path;
    const struct credentials *user; /* NULL: not in a container */
};

/* Opens the last directory on the way to `path` that still exists. CRIU follows no symbolic links
 * in a container (host/criu/inside/confine/names.h). */
static int open_last_directory(int root, const char *path, bool contained)
{
    CLEANUP(free_ptr) char *relative = text_format(".%s", path);
    int fd = -ENOENT;

    for (char *slash; fd == -ENOENT && (slash = strrchr(relative, '/'));) {
        *slash = 0;
        fd = (contained ? file_open_beneath : file_open_in_root)(root, relative,
                                                                 O_PATH | O_DIRECTORY, 0);
    }
    return fd;
}

static int check_write_access(const struct write_probe *probe)
{
    CLEANUP(close_fd) int fd = open_last_directory(probe->root, probe->path, probe->user != NULL);

    if (fd < 0)
        return fd;
    return syscall(SYS_faccessat2, fd, "", W_OK | X_OK, AT_EMPTY_PATH | AT_EACCESS) < 0 ? -errno
                                                                                        : 0;
}

/* Runs in a child: a change of the user clears the signal for the parent's death (prctl(2)). */
static int check_write_access_as_user(void *context)
{
    static const struct rootfs_ids same_ids;
    const struct write_probe *probe = context;
    CLEANUP(impersonation_end) struct impersonation impersonation = IMPERSONATION_INIT;

    return impersonate_creator(&same_ids, probe->user, &impersonation) < 0
               ? 0
               : check_write_access(probe);
}

/* A container that has left root, as with gosu(1), may have a target that still is root. */
static bool may_have_been_root(const struct credentials *user)
{
    return credentials_obtainable(user) & (1U << CAP_DAC_OVERRIDE | 1U << CAP_SETUID);
}

void check_directory_of(struct inspection *inspection, const struct inspected *inspected,
                        const char *code, const char *where, const char *path)
{
    const struct inspected *first = &inspection->processes[0];
    CLEANUP(credentials_done) struct credentials user = CREDENTIALS_INIT;
    CLEANUP(close_fd)
    int root = openat(inspected->directory, "root", O_PATH | O_DIRECTORY | O_CLOEXEC);
    struct write_probe probe = {.root = root, .path = path};
    enum preflight_level level = PREFLIGHT_REFUSE;
    const char *problem = NULL;
    int r;

    if (!inspected_has_plain_root(inspected)) /* or the path would be from another root */
        return;
    /* In a container, CRIU has the rights of the first process (host/criu/inside/confine/rights.h).
     */
    if (inspection->request->contained &&
        credentials_read_at(first->directory, first->process->pid, &user, NULL) == 0)
        probe.user = &user;
    r = check_write_access(&probe);
    if (r == -ENOTDIR || r == -ELOOP) {
        problem = "was replaced by a file or link";
    } else if (r == -EROFS || r == -EPERM) {
        problem = "is read-only or immutable";
    } else if (creator_is_unprivileged(probe.user) &&
               child_run(CHILD_DIES_WITH_PARENT, check_write_access_as_user, &probe) == -EACCES) {
        problem = "is not writable for the container's first process";
        level = may_have_been_root(&user) ? PREFLIGHT_WARN : PREFLIGHT_REFUSE;
    }
    if (problem)
        finding_add(inspection, code, level, inspected->process, NULL,
                    "%s is %s, whose directory %s", where, path, problem);
}
