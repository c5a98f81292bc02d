/* SPDX-License-Identifier: Apache-2.0 */
#include "host/records/directory.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"

enum { ATTEMPTS = 8 };

const char *state_directory(const char *option)
{
    const char *variable = getenv("STASIS_ROOT");

    if (option && *option)
        return option;
    return variable && *variable ? variable : STATE_DIRECTORY_DEFAULT;
}

/* NFS servers may map users to others. So if the owner is not this process's user, it has to be the
 * owner of a new file. */
static int check_directory_owner(int directory)
{
    CLEANUP(free_ptr) char *name = file_temporary_name(".owner");
    CLEANUP(close_fd) int file = -1;
    struct stat st, own;

    if (fstat(directory, &st) < 0)
        return -errno;
    if (st.st_uid == geteuid())
        return 0;
    file = openat(directory, name, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (file < 0)
        return errno == ENOENT ? -ENOENT : -EPERM;
    (void)unlinkat(directory, name, 0);
    return fstat(file, &own) == 0 && own.st_uid == st.st_uid ? 0 : -EPERM;
}

static int open_own_directory(const char *path, bool create)
{
    CLEANUP(close_fd) int fd = -1;
    int r = create ? directory_create_all(path, 0700) : 0;

    if (r < 0)
        return r;
    fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    r = fd < 0 ? -errno : check_directory_owner(fd);
    return r < 0 ? r : steal_fd(&fd);
}

int state_directory_open(const char *state, const char *name, bool create, struct error *error)
{
    CLEANUP(free_ptr) char *path = text_format("%s/%s", state, name);
    int fd = open_own_directory(path, create);

    /* Another process may remove it while it is empty. */
    for (int i = 1; create && fd == -ENOENT && i < ATTEMPTS; i++)
        fd = open_own_directory(path, create);
    if (fd >= 0 || (fd == -ENOENT && !create))
        return fd;
    if (fd == -EACCES)
        return error_set(error, "not-root", fd, "Only root can read the records in %s", state);
    if (fd == -EPERM)
        return error_set(error, "state-owner", fd, "%s belongs to another user", path);
    return error_set(error, fd == -ENOSPC ? "disk-full" : "system", fd, "Can't open %s", path);
}
