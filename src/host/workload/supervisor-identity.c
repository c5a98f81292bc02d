/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/supervisor-identity.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "host/container/restored.h"

static int create_identity_file(const char *path)
{
    CLEANUP(close_fd) int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0400);

    return fd < 0 ? -errno : 0;
}

int supervisor_prepare_identity(struct error *error)
{
    struct stat st;
    int r = mkdir(SUPERVISOR_IDENTITY, 0755) < 0 ? -errno : 0;

    if (r == 0)
        r = create_identity_file(SUPERVISOR_IDENTITY "/" RESTORED_IDENTITY_FILE);
    if (r == 0)
        r = create_identity_file(SUPERVISOR_IDENTITY "/" RESTORED_ENVIRONMENT_FILE);
    if (r < 0)
        return error_set(error, "namespace-setup", r, "Can't create " SUPERVISOR_IDENTITY);
    /* The directory exists if Stasis itself runs in a restored container. */
    if (lstat(RESTORED_IDENTITY_PATH, &st) == 0 && S_ISDIR(st.st_mode))
        (void)mount(SUPERVISOR_IDENTITY, RESTORED_IDENTITY_PATH, NULL, MS_BIND, NULL);
    else
        (void)!symlink(SUPERVISOR_IDENTITY, RESTORED_IDENTITY_PATH);
    return 0;
}
