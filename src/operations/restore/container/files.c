/* SPDX-License-Identifier: Apache-2.0 */
/* Restores files of a container: changed files of its image, and the contents of its tmpfs
 * mounts. */
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/mount.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/fault.h"
#include "base/basic/mount.h"
#include "base/basic/text-list.h"
#include "base/basic/text.h"
#include "host/files/path.h"
#include "host/files/rootfs.h"
#include "operations/restore/container/target.h"

struct rootfs_apply_options target_apply_options(const struct container_restore *restore)
{
    return (struct rootfs_apply_options){.ids = restore->target.ids,
                                         .devices = restore->authority.makes_devices,
                                         .creator = &restore->authority.credentials,
                                         .bulk = restore->bulk,
                                         .aliases = restore->common.aliases};
}

static int open_archive(const struct container_restore *restore, const char *name,
                        struct error *error)
{
    int fd = snapshot_open_file(restore->common.snapshot, name);

    return fd >= 0 ? fd : error_set(error, "snapshot-read", fd, "Can't open %s", name);
}

static void report_skipped_files(const struct container_restore *restore, const char *mount_point,
                                 const struct rootfs_summary *summary)
{
    if (summary->skipped == 0)
        return;
    reporter_notef(restore->common.options->reporter,
                   "changes of files that the target's user may not make were left out: %llu, "
                   "such as %s%s [rootfs-skipped]",
                   (unsigned long long)summary->skipped, mount_point, summary->first_skipped);
}

int target_apply_rootfs(const struct container_restore *restore, struct error *error)
{
    const char *name = restore->common.saved->container.rootfs.name;
    const struct rootfs_apply_options options = target_apply_options(restore);
    struct rootfs_summary summary;
    CLEANUP(close_fd) int archive = -1;
    int r = fault_point("restore-rootfs", error);

    if (r < 0 || !name)
        return r;
    archive = r = open_archive(restore, name, error);
    if (r < 0)
        return r;
    r = rootfs_apply(archive, restore->target.root, &options, &summary, error);
    if (r == 0)
        report_skipped_files(restore, "", &summary);
    return r;
}

/* Copies the options that limit a tmpfs. Its other properties come from the archive. */
static void set_tmpfs_limits(int context, const char *options)
{
    static const char *const known[] = {"size", "nr_blocks", "nr_inodes", "huge", NULL};
    CLEANUP(free_ptr) char *copy = text_copy(options);
    char *cursor = copy, *option, *value;

    while (mount_option_next(&cursor, &option, &value)) {
        if (value && text_is_one_of(option, known))
            (void)syscall(SYS_fsconfig, context, FSCONFIG_SET_STRING, option, value, 0);
    }
}

char *target_mount_label(const struct mount_table *mounts, const struct mount *own)
{
    const struct mount *devices = mount_table_find_path(mounts, "/dev");
    char *label = own ? mount_option_find(own->super_options, "context") : NULL;

    /* A volume in memory has no such option: the runtime has given that label to each file. */
    return label || !devices ? label : mount_option_find(devices->super_options, "context");
}

static int make_tmpfs(const char *super_options, const char *label)
{
    CLEANUP(close_fd) int context = (int)syscall(SYS_fsopen, "tmpfs", FSOPEN_CLOEXEC);
    int mount;

    if (context < 0)
        return -errno;
    (void)syscall(SYS_fsconfig, context, FSCONFIG_SET_STRING, "source", "stasis", 0);
    set_tmpfs_limits(context, super_options);
    if (label && syscall(SYS_fsconfig, context, FSCONFIG_SET_STRING, "context", label, 0) < 0)
        return -errno;
    if (syscall(SYS_fsconfig, context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) < 0)
        return -errno;
    /* fsopen(2) and fsmount(2) create a mount that is attached nowhere. It can be filled before any
     * process sees it. */
    mount = (int)syscall(SYS_fsmount, context, FSMOUNT_CLOEXEC, 0);
    return mount < 0 ? -errno : mount;
}

/* Returns the target's own tmpfs at the same path, or NULL. */
static const struct mount *find_own_tmpfs(const struct container_restore *restore,
                                          const struct saved_archive *entry)
{
    for (size_t i = 0; i < restore->target.mounts.count; i++) {
        const struct mount *mount = &restore->target.mounts.mounts[i];

        if (text_equal(mount->point, entry->point) && restore->target.roles[i] == MOUNT_MEMORY)
            return mount;
    }
    return NULL;
}

/* Returns whether /proc, /sys, devices or their masks are at or below a path. */
static bool covers_kernel_files(const struct container_restore *restore, const char *point)
{
    const struct container_view *target = &restore->target;

    for (size_t i = 0; i < target->mounts.count; i++) {
        const char *other = target->mounts.mounts[i].point;

        if (path_is_within(other, point) && target->roles[i] != MOUNT_MEMORY &&
            target->roles[i] != MOUNT_VOLUME && target->roles[i] != MOUNT_HOOK)
            return true;
    }
    return false;
}

/* Checks that the snapshot may add a tmpfs where the target has none. */
static int check_new_tmpfs(const struct container_restore *restore, const char *point,
                           struct error *error)
{
    const enum mount_role role = container_role_of(&restore->target, point);

    /* The mount would cover existing files. Only root of the container may do that, and even root
     * must not replace files of the kernel. */
    if (!credentials_have(&restore->authority.credentials, CAP_DAC_OVERRIDE))
        return error_set(error, "mount-missing", ENOENT, "The target has no tmpfs on %s", point);
    if ((role != MOUNT_ROOT && role != MOUNT_MEMORY && role != MOUNT_VOLUME) ||
        covers_kernel_files(restore, point))
        return error_set(error, "target-privileges", EPERM,
                         "The snapshot has a tmpfs on %s, where it would cover files of the kernel",
                         point);
    return 0;
}

/* Returns whether a path has the form in which the kernel shows mount points. */
static bool is_plain_path(const char *path)
{
    size_t length = strlen(path);

    return path[0] == '/' && length > 1 && path[length - 1] != '/' && !strstr(path, "//") &&
           !strstr(path, "/../") && !strstr(path, "/./") && !text_ends_with(path, "/..") &&
           !text_ends_with(path, "/.");
}

/* Copies the target's own tmpfs into the new one, without the files of its user. For an
 * unprivileged target, the snapshot only adds files of that user. Files of others, such as
 * directories that root has created for that user, come from the target. */
static int copy_own_tmpfs(const struct container_restore *restore, const struct mount *own,
                          int directory, struct error *error)
{
    const struct rootfs_apply_options options = {.ids = restore->target.ids,
                                                 .devices = !restore->target.own_user_ids};
    CLEANUP(close_fd) int archive = memfd_create("stasis-tmpfs", MFD_CLOEXEC);
    CLEANUP(close_fd) int present = container_open_directory(&restore->target, own->point);
    const struct tree_source source = {.directory = present,
                                       .ids = restore->target.ids,
                                       .without_user = &restore->target.credentials.users[1]};
    int r;

    if (archive < 0 || present < 0)
        return error_set(error, "shm-load", archive < 0 ? errno : present,
                         "Can't read the target's own tmpfs");
    r = tree_save(&source, archive, NULL, error);
    return r < 0 ? r : tree_apply(archive, directory, &options, NULL, error);
}

static int fill_tmpfs(const struct container_restore *restore, const struct saved_archive *entry,
                      int mount, struct error *error)
{
    const struct rootfs_apply_options options = target_apply_options(restore);
    const struct mount *own = find_own_tmpfs(restore, entry);
    CLEANUP(close_fd)
    int archive = open_archive(restore, entry->name, error);
    CLEANUP(close_fd) int directory = openat(mount, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct rootfs_summary summary;
    int r = archive < 0 ? archive : 0;

    if (r == 0 && directory < 0)
        r = error_set(error, "shm-load", errno, "Can't open a new tmpfs");
    /* The snapshot can only bring files of the target's user. Those of others, such as directories
     * that root has created for that user, come from the target. */
    if (r == 0 && own && !credentials_reach_all_files(options.creator))
        r = copy_own_tmpfs(restore, own, directory, error);
    if (r == 0)
        r = tree_apply(archive, directory, &options, &summary, error);
    if (r == 0)
        report_skipped_files(restore, entry->point, &summary);
    return r < 0 ? error_wrap(error, r, "Can't restore the tmpfs on %s", entry->point) : 0;
}

int target_fill_mounts(const struct container_restore *restore, const int *mounts,
                       struct error *error)
{
    int r = 0;

    for (size_t i = 0; r == 0 && i < restore->tmpfs_count; i++)
        r = fill_tmpfs(restore, &restore->tmpfs[i], mounts[i], error);
    return r;
}

static int make_tmpfs_mount(const struct container_restore *restore,
                            const struct saved_archive *entry, struct target_mount *ret_mount,
                            struct error *error)
{
    const struct mount *own = find_own_tmpfs(restore, entry);
    const char *point = entry->point;
    CLEANUP(free_ptr) char *label = target_mount_label(&restore->target.mounts, own);
    int mount, r;

    if (!is_plain_path(point))
        return error_set(error, "snapshot-manifest", EBADMSG,
                         "The manifest has an invalid path of a tmpfs");
    r = own ? 0 : check_new_tmpfs(restore, point, error);
    if (r < 0)
        return r;
    mount = make_tmpfs(own ? own->super_options : entry->super_options, label);
    if (mount < 0)
        return error_set(error, "shm-load", mount, "Can't create a tmpfs for %s", point);
    *ret_mount = (struct target_mount){.fd = mount, .point = point};
    return 0;
}

/* The limits and flags of the target's own tmpfs apply. A new one never allows setuid programs or
 * devices. */
static int set_tmpfs_flags(const struct container_restore *restore,
                           const struct saved_archive *entry, const struct target_mount *mount,
                           struct error *error)
{
    const struct mount *own = find_own_tmpfs(restore, entry);
    const uint64_t attributes =
        own ? mount_attributes(own->options)
            : mount_attributes(entry->options) | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV;
    int r = mount_add_attributes(mount->fd, attributes, -1, 0);

    return r < 0 ? error_set(error, "shm-load", r, "Can't set the flags of %s", mount->point) : 0;
}

int target_make_mounts(const struct container_restore *restore, struct target_mounts *mounts,
                       struct error *error)
{
    int r = fault_point("restore-memory", error);

    if (r == 0 && restore->tmpfs_count > TARGET_MOUNTS_MAXIMUM)
        r = error_set(error, "snapshot-manifest", EINVAL, "Too many tmpfs mounts");
    for (size_t i = 0; r == 0 && i < restore->tmpfs_count; i++) {
        r = make_tmpfs_mount(restore, &restore->tmpfs[i], &mounts->list[i], error);
        mounts->count += r == 0;
    }
    if (r == 0)
        r = target_launcher_fill(restore, mounts, error);
    /* The flags come last, because a read-only mount could not be filled. */
    for (size_t i = 0; r == 0 && i < mounts->count; i++)
        r = set_tmpfs_flags(restore, &restore->tmpfs[i], &mounts->list[i], error);
    return r;
}

void target_mounts_done(struct target_mounts *mounts)
{
    for (size_t i = 0; i < mounts->count; i++)
        close_fd(&mounts->list[i].fd);
    mounts->count = 0;
}
