/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/marks.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/fanotify.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/leaf.h"
#include "base/basic/text-list.h"
#include "base/basic/text.h"
#include "host/files/path.h"

enum { MARK_TIMEOUT_MSEC = 2000 };

struct marking {
    int events, root;
    const struct mount_choice *choice;
};

bool mount_choice_includes(const struct mount_choice *choice, const struct mount *mount)
{
    return !mount_is_pseudo(mount) &&
           (!path_is_within(mount->point, "/dev") ||
            (choice->shm && path_is_within(mount->point, "/dev/shm"))) &&
           !path_is_within(mount->point, "/proc") && !path_is_within(mount->point, "/sys") &&
           (!choice->filter || choice->filter(mount, choice->context));
}

/* An event keeps its file in use until it is handled. NFS then can't remove the folder of a file
 * that was just written and deleted, and a mounted bucket refuses to replace such a file. */
bool read_marks_report_writes(const struct mount *mount)
{
    static const char *const local[] = {"ext2", "ext3",     "ext4",  "xfs",     "btrfs", "zfs",
                                        "f2fs", "bcachefs", "tmpfs", "overlay", NULL};

    return mount && text_is_one_of(mount->type, local);
}

static void mark_mount(const struct marking *marking, const struct mount *mount)
{
    const uint64_t mask = read_marks_report_writes(mount) ? FAN_CLOSE : FAN_CLOSE_NOWRITE;
    CLEANUP(free_ptr) char *link = NULL;
    CLEANUP(close_fd) int point = -1;

    if (text_equal(mount->type, "autofs") || !mount_choice_includes(marking->choice, mount))
        return;
    point = file_open_in_root(marking->root, mount->point, O_PATH, 0);
    link = text_format("/proc/self/fd/%d", point);
    /* This fails for a mount that root may not read, whose files could not be compared either. */
    if (point >= 0)
        (void)fanotify_mark(marking->events, FAN_MARK_ADD | FAN_MARK_MOUNT, mask, AT_FDCWD, link);
}

static int mark_local_mounts_first(int socket, void *context)
{
    const struct marking *marking = context;
    const struct mount_table *table = marking->choice->mounts;

    fd_close_others(0, (const int[]){socket, marking->events, marking->root}, 3);
    for (int local = 1; local >= 0; local--)
        for (size_t i = 0; i < table->count; i++)
            if (read_marks_report_writes(&table->mounts[i]) == local)
                mark_mount(marking, &table->mounts[i]);
    return 0;
}

/* A mark checks the rights of its mount point, for which a dead file server never answers. */
void read_marks_add(int events, int root, const struct mount_choice *choice)
{
    struct marking marking = {events, root, choice};
    CLEANUP(leaf_abandon) struct leaf leaf = LEAF_INIT;

    if (leaf_start(mark_local_mounts_first, &marking, LEAF_DIES_WITH_PARENT, &leaf, NULL) == 0)
        (void)fd_wait(leaf.socket, POLLIN, MARK_TIMEOUT_MSEC);
}
