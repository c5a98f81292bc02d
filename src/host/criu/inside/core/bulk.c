/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/core/bulk.h"

#include <fcntl.h>
#include <linux/openat2.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "host/criu/inside/core/inside.h"
#include "host/criu/launch.h"

static struct stat parent; /* the directory `parent`; inode 0: it does not exist */

static bool starts_with(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

bool bulk_has(const char *path, int flags)
{
    return flags & O_CREAT && (starts_with(path, "pages-") || starts_with(path, "ghost-file-")) &&
           !strchr(path, '/') && getenv(INSIDE_BULK_VARIABLE);
}

int bulk_make(const char *path, int flags)
{
    /* Others may be able to write to the snapshot's directory, and could put a link or a file of
     * theirs in the place of the image. O_EXCL makes sure that CRIU writes to a new file. */
    struct open_how how = {.flags = (uint64_t)(unsigned)flags | O_EXCL | O_CLOEXEC,
                           .mode = 0600,
                           .resolve = RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS};

    return (int)syscall(SYS_openat2, CRIU_BULK_FD, path, &how, sizeof how);
}

void bulk_begin(int images)
{
    if (syscall(SYS_newfstatat, images, "parent", &parent, AT_SYMLINK_NOFOLLOW) < 0)
        parent.st_ino = 0;
}

bool bulk_is_shared(int directory, const char *path, int flags)
{
    struct stat st;

    return parent.st_ino && !(flags & O_CREAT) && starts_with(path, "pages-") &&
           !strchr(path, '/') && syscall(SYS_fstat, directory, &st) == 0 &&
           st.st_dev == parent.st_dev && st.st_ino == parent.st_ino;
}

int bulk_open_shared(int directory, const char *path, int flags, mode_t mode)
{
    struct open_how how = {.flags = (uint64_t)(unsigned)flags | O_CLOEXEC,
                           .resolve = RESOLVE_NO_SYMLINKS | RESOLVE_NO_MAGICLINKS};
    char name[64];

    (void)mode;
    /* The directory `parent` is itself among the images. */
    (void)snprintf(name, sizeof name, "../%s", path);
    return (int)syscall(SYS_openat2, directory, name, &how, sizeof how);
}
