/* SPDX-License-Identifier: Apache-2.0 */
#include "host/container/upper.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

static int open_upper_as_seen_by(pid_t pid, const struct overlay *overlay, int merged, int *ret_fd,
                                 struct error *error)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/root", (int)pid);
    CLEANUP(close_fd) int root = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);

    if (root < 0)
        return error_set(error, "rootfs-upper", errno, "Can't open %s to look for %s", path,
                         overlay->upper);
    return overlay_open_upper(overlay, root, merged, ret_fd, error);
}

int container_open_upper(const struct container_view *view, pid_t first,
                         struct overlay *ret_overlay, int *ret_fd, struct error *error)
{
    CLEANUP(overlay_done) struct overlay overlay = OVERLAY_INIT;
    CLEANUP(mount_table_done) struct mount_table table = MOUNT_TABLE_INIT;
    pid_t starter = 0;
    int r = overlay_find(&view->mounts, &overlay, error);

    if (r < 0)
        return r;
    /* The path of the layer is valid among the mounts of the container runtime. The process that
     * has started the container has these. An agent doesn't, and neither does the first process of
     * the machine if the runtime has a mount namespace of its own. */
    if (container_find_starter(first, &starter, NULL) < 0 || starter == 0)
        starter = getpid();
    if (*overlay.upper != '/' && mount_table_read(starter, &table, NULL) == 0)
        overlay_resolve_upper(&overlay, &table);
    r = open_upper_as_seen_by(getpid(), &overlay, view->root, ret_fd, NULL);
    if (r < 0)
        r = open_upper_as_seen_by(starter, &overlay, view->root, ret_fd, error);
    if (r < 0)
        return r;
    *ret_overlay = overlay;
    overlay = OVERLAY_INIT;
    return 0;
}
