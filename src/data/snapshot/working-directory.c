/* SPDX-License-Identifier: Apache-2.0 */
#include "data/snapshot/working-directory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <sys/stat.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/mount.h"
#include "data/copy/file.h"

int working_directory_make(const char *size, int users, struct error *error)
{
    CLEANUP(close_fd) int mount = mount_make_tmpfs("stasis", size, "700", MOUNT_RESTRICTED);
    int directory = -1, r;

    /* Before Linux 5.14, fsmount(2) does not know MOUNT_ATTR_NOSYMFOLLOW. That is only a second
     * protection: nobody else can create links here. */
    if (mount == -EINVAL)
        mount = mount_make_tmpfs("stasis", size, "700", MOUNT_RESTRICTED & ~MOUNT_ATTR_NOSYMFOLLOW);
    r = mount < 0 ? mount : 0;
    if (r == 0 && users >= 0) {
        r = mount_add_attributes(mount, 0, users, 0);
        if (r == -EINVAL || r == -ENOSYS) {
            (void)error_set(error, "user-namespace-kernel", 0,
                            "This kernel can't map a tmpfs to the container's user namespace");
            return -EOPNOTSUPP;
        }
    }
    if (r == 0)
        directory = openat(mount, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (r == 0 && directory < 0)
        r = -errno;
    return r < 0 ? error_set(error, "image-view", r, "Can't create a file system in memory")
                 : directory;
}

static int copy_regular_file(int directory, int to, const char *name, struct error *error)
{
    CLEANUP(close_fd)
    int source = file_open_beneath(directory, name, O_RDONLY | O_NOCTTY | O_NONBLOCK, 0);
    CLEANUP(close_fd) int target = -1;
    struct stat st;

    if (source < 0 || fstat(source, &st) < 0)
        return error_set(error, "copy-read", source < 0 ? source : -errno, "Can't open '%s'", name);
    if (!S_ISREG(st.st_mode))
        return 0;
    target = file_open_beneath(to, name, O_WRONLY | O_CREAT | O_EXCL, 0600);
    if (target < 0)
        return error_set(error, target == -ENOSPC ? "disk-full" : "copy-write", target,
                         "Can't create '%s'", name);
    return copy_descriptor(source, target, (uint64_t)st.st_size, error);
}

int working_directory_copy(int directory, int to, struct error *error)
{
    int again = openat(directory, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC), r = 0;
    CLEANUP(close_directory) DIR *list = again < 0 ? NULL : fdopendir(again);
    const struct dirent *entry;

    if (!list)
        return error_set(error, "copy-read", errno, "Can't list the files in memory");
    while (r == 0 && (entry = readdir(list))) {
        if (entry->d_type == DT_REG)
            r = copy_regular_file(directory, to, entry->d_name, error);
    }
    return r;
}
