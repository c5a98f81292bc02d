/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the directory of a deleted file. CRIU restores the file by creating it there, opening it
 * and deleting it again. It also creates directories that are missing. */
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <string.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "basic/child.h"
#include "basic/cleanup.h"
#include "basic/file.h"
#include "basic/text.h"
#include "capture/preflight/inspection.h"
#include "proc/credentials.h"

struct write_probe {
    int directory;
    const struct credentials *user;
};

/* Opens the last directory on the way to `path` that still exists. CRIU follows no symbolic links
 * in a container (criu/inside/names.h). */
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

/* Runs in a child, because it gives up the rights of root. */
static int probe_write_access(void *context)
{
    const struct write_probe *probe = context;
    int r = credentials_assume(probe->user);

    if (r < 0)
        return r;
    return syscall(SYS_faccessat2, probe->directory, "", W_OK | X_OK, AT_EMPTY_PATH) < 0 ? -errno
                                                                                         : 0;
}

/* In a container, CRIU has the rights of the first process (criu/inside/rights.h). */
static bool is_denied_to_container(const struct inspected *first, int directory)
{
    CLEANUP(credentials_done) struct credentials user = CREDENTIALS_INIT;

    return credentials_read_at(first->directory, first->process->pid, &user, NULL) == 0 &&
           !credentials_have(&user, CAP_DAC_OVERRIDE) && !credentials_have(&user, CAP_SETUID) &&
           child_run(CHILD_DIES_WITH_PARENT, probe_write_access,
                     &(struct write_probe){directory, &user}) == -EACCES;
}

void check_deleted_directory(struct inspection *inspection, const struct inspected *inspected,
                             const char *where, const char *path)
{
    bool contained = inspection->request->contained;
    CLEANUP(close_fd)
    int root = openat(inspected->directory, "root", O_PATH | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(close_fd) int directory = open_last_directory(root, path, contained);
    const char *problem = NULL;
    struct statvfs fs;

    if (directory == -ENOTDIR || directory == -ELOOP)
        problem = "was replaced by a file or link";
    else if (directory >= 0 && fstatvfs(directory, &fs) == 0 && fs.f_flag & ST_RDONLY)
        problem = "is on a read-only mount";
    else if (directory >= 0 && contained &&
             is_denied_to_container(&inspection->processes[0], directory))
        problem = "is not writable for the container";
    if (problem)
        finding_add(inspection, "deleted-file-directory", PREFLIGHT_REFUSE, inspected->process,
                    NULL, "%s is %s, whose directory %s", where, path, problem);
}
