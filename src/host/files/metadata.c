/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sets owner, mode, extended attributes and times of an open object. Its name is not used again,
 * because a process of the container may have replaced it since.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/basic/text.h"
#include "host/files/ids.h"
#include "host/files/path.h"
#include "host/files/target.h"

/* Writes the path of an open object. It also works for a descriptor with O_PATH, and for a symbolic
 * link it leads to the link itself. */
enum { OBJECT_LENGTH = 32 };

static void object_path(char object[OBJECT_LENGTH], int fd)
{
    (void)snprintf(object, OBJECT_LENGTH, "/proc/self/fd/%d", fd);
}

static bool entry_has_attribute(const struct rootfs_entry *entry, const char *wanted)
{
    const char *name;
    const void *value;
    size_t length;
    bool found = false;

    while (rootfs_entry_attribute(entry, &name, &value, &length))
        found |= text_equal(name, wanted);
    return found;
}

/* Whether an error only means that an unprivileged user lacks a right. Such a user could not have
 * made this change in the saved container either. */
static bool is_beyond_rights(const struct rootfs_target *target, int number)
{
    return (number == EPERM || number == EACCES) && creator_is_unprivileged(target->creator);
}

/* A new file may have inherited an ACL from its directory, and an old directory may have any
 * attributes. */
static int remove_attributes(struct rootfs_target *target, const char *object,
                             const struct rootfs_entry *entry)
{
    ssize_t length = listxattr(object, target->names, ATTRIBUTE_MAXIMUM);

    if (length < 0)
        return errno == EOPNOTSUPP ? 0 : -errno;
    for (char *name = target->names; name < target->names + length; name += strlen(name) + 1) {
        if (attribute_is_kept(name) && !entry_has_attribute(entry, name) &&
            removexattr(object, name) < 0 && errno != ENODATA && !is_beyond_rights(target, errno))
            return -errno;
    }
    return 0;
}

static int set_attribute(struct rootfs_target *target, const char *object,
                         const struct rootfs_entry *entry, const char *name, const void *value,
                         size_t length, struct error *error)
{
    int r;

    /* ACLs and file capabilities contain ids, which are translated in a copy of the value. */
    if (length > 0)
        memcpy(target->value, value, length);
    r = attribute_to_outside(target->ids, name, target->value, &length);
    if (r == -EOVERFLOW || r > 0)
        return error_set(error, "rootfs-owner", EOVERFLOW,
                         "Can't set %s of /%s: the target lacks an id in it", name, entry->path);
    if (r == 0 && setxattr(object, name, target->value, length, 0) < 0 &&
        !is_beyond_rights(target, errno))
        r = -errno;
    if (r == -ENOSPC || r == -EDQUOT || r == -EROFS)
        return rootfs_apply_error(error, r, entry->path);
    return r < 0 ? error_set(error, "rootfs-attribute", r, "Can't set %s of /%s", name, entry->path)
                 : 0;
}

/* Sets either the attributes that begin with "user.", or all others. */
static int set_attributes(struct rootfs_target *target, const char *object,
                          const struct rootfs_entry *entry, bool of_user, struct error *error)
{
    const char *name;
    const void *value;
    size_t length;
    int r = 0;

    archive_entry_xattr_reset(entry->archive);
    while (r == 0 && rootfs_entry_attribute(entry, &name, &value, &length)) {
        if (text_starts_with(name, "user.") == of_user)
            r = set_attribute(target, object, entry, name, value, length, error);
    }
    return r;
}

int object_set_user_attributes(struct rootfs_target *target, int fd,
                               const struct rootfs_entry *entry, struct error *error)
{
    char object[OBJECT_LENGTH];

    object_path(object, fd);
    return set_attributes(target, object, entry, true, error);
}

/* An unprivileged user can't give a file to a foreign group. The file then keeps the user's group.
 */
static int set_owner(const struct rootfs_target *target, const char *object, const struct stat *st,
                     uint32_t user, uint32_t group)
{
    if ((st->st_uid == user && st->st_gid == group) || chown(object, user, group) == 0)
        return 0;
    return is_beyond_rights(target, errno) && st->st_uid == user ? 0 : -errno;
}

/* The owner comes first, because a change of the owner removes setuid bits and capabilities. It
 * also means that a file never has these while it belongs to another user. */
int object_set_metadata(struct rootfs_target *target, int fd, const struct rootfs_entry *entry,
                        struct error *error)
{
    struct timespec times[2] = {{.tv_nsec = UTIME_OMIT}, entry->mtime};
    char object[OBJECT_LENGTH];
    uint32_t user, group;
    struct stat st;
    int r;

    object_path(object, fd);
    if (!id_to_outside(&target->ids->users, entry->user, &user) ||
        !id_to_outside(&target->ids->groups, entry->group, &group))
        return error_set(error, "rootfs-owner", EOVERFLOW, "/%s belongs to %" PRIu32 ":%" PRIu32,
                         entry->path, entry->user, entry->group);
    r = fstat(fd, &st) < 0 ? -errno : set_owner(target, object, &st, user, group);
    /* Attributes of users need write permission, so they come before the final mode. */
    if (r == 0 && !(st.st_mode & S_IWUSR) && creator_is_unprivileged(target->creator))
        (void)chmod(object, st.st_mode | S_IWUSR);
    if (r == 0)
        r = remove_attributes(target, object, entry);
    if (r < 0)
        return rootfs_apply_error(error, r, entry->path);
    r = set_attributes(target, object, entry, true, error);
    if (r < 0)
        return r;
    /* Linux has no permissions for symbolic links. */
    if (!S_ISLNK(entry->mode) && chmod(object, entry->mode & 07777) < 0)
        return rootfs_apply_error(error, errno, entry->path);
    r = set_attributes(target, object, entry, false, error);
    if (r < 0)
        return r;
    /* The time of a directory changes with each new entry, so apply.c sets it at the end. */
    if (!S_ISDIR(entry->mode) && utimensat(AT_FDCWD, object, times, 0) < 0)
        return rootfs_apply_error(error, errno, entry->path);
    return 0;
}

int rootfs_target_set_directory_mode(struct rootfs_target *target, const char *path, mode_t mode)
{
    CLEANUP(close_fd) int fd = path_find_directory(target->root, path);
    char object[OBJECT_LENGTH];

    if (fd < 0)
        return fd;
    object_path(object, fd);
    return chmod(object, mode & 07777) < 0 ? -errno : 0;
}
