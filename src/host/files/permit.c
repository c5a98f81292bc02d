/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which changes an unprivileged container may receive. Root writes the changes, but the processes
 * of such a container could only have changed few files, and a restore must not change more for
 * them. Everything else in an archive was made by the container runtime, or by somebody who wants
 * the target to trust it; in both cases the target's own file is the right one.
 *
 * These checks only consider owners and modes, no ACLs. The permitted changes are then made with
 * the credentials of the target's user (impersonation.h), so the kernel still decides.
 */
#include <errno.h>
#include <linux/capability.h>

#include "base/basic/cleanup.h"
#include "host/files/ids.h"
#include "host/files/path.h"
#include "host/files/target.h"

static bool is_user(const struct credentials *creator, uint32_t user)
{
    return creator->users[1] == user;
}

static bool is_in_group(const struct credentials *creator, uint32_t group)
{
    for (size_t i = 0; i < creator->more_group_count; i++) {
        if (creator->more_groups[i] == group)
            return true;
    }
    return creator->groups[1] == group;
}

/* Owner with ids as inside the container; UINT32_MAX if an id has no equivalent there. */
struct file_owner {
    uint32_t user, group;
};

static struct file_owner file_owner_inside(const struct rootfs_target *target,
                                           const struct statx *st)
{
    return (struct file_owner){id_as_inside(&target->ids->users, st->stx_uid),
                               id_as_inside(&target->ids->groups, st->stx_gid)};
}

/* `bits` are those for others (S_IWOTH | S_IXOTH); the function shifts them for the owner and the
 * group. */
static bool has_mode(const struct rootfs_target *target, const struct credentials *creator,
                     const struct statx *st, unsigned bits)
{
    struct file_owner owner = file_owner_inside(target, st);
    unsigned shift = is_user(creator, owner.user) ? 6 : is_in_group(creator, owner.group) ? 3 : 0;

    return (st->stx_mode >> shift & bits) == bits;
}

static bool has_same_owner_and_mode(const struct rootfs_target *target,
                                    const struct rootfs_entry *entry, const struct statx *st)
{
    struct file_owner owner = file_owner_inside(target, st);

    return (mode_t)st->stx_mode == entry->mode && owner.user == entry->user &&
           owner.group == entry->group;
}

/* In a directory with the sticky bit, such as /tmp, only the owner of a file may remove or rename
 * it. */
static bool may_replace(const struct rootfs_target *target, const struct credentials *creator,
                        const struct statx *parent, const struct statx *old)
{
    if (!has_mode(target, creator, parent, S_IWOTH | S_IXOTH))
        return false;
    return !old || !(parent->stx_mode & S_ISVTX) ||
           is_user(creator, file_owner_inside(target, parent).user) ||
           is_user(creator, file_owner_inside(target, old).user);
}

/* Capabilities only apply to files whose owner and group are mapped in the user namespace. */
static bool may_override(const struct rootfs_target *target, const struct credentials *creator,
                         const struct statx *parent)
{
    struct file_owner owner = file_owner_inside(target, parent);

    return credentials_reach_all_files(creator) && owner.user != UINT32_MAX &&
           owner.group != UINT32_MAX;
}

/* The file to link to may have been skipped, or belong to somebody else. */
static bool may_link(const struct rootfs_target *target, const struct rootfs_entry *entry,
                     const struct credentials *creator)
{
    CLEANUP(free_ptr) char *parent = path_parent(entry->target);
    CLEANUP(close_fd) int directory = path_find_directory(target->root, parent);
    struct statx st;

    return directory >= 0 && name_stat(directory, path_name(entry->target), &st) == 0 &&
           is_user(creator, file_owner_inside(target, &st).user);
}

/* Whether the existing object `old` stays, and at most its contents change, or the metadata of the
 * creator's own. */
static bool may_keep(const struct rootfs_target *target, const struct rootfs_entry *entry,
                     const struct credentials *creator, const struct statx *old)
{
    bool own = is_user(creator, entry->user) &&
               is_user(creator, file_owner_inside(target, old).user) &&
               (old->stx_mode & S_IFMT) == (entry->mode & S_IFMT);

    switch (entry->kind) {
    case ENTRY_MOUNT_POINT:
        return S_ISDIR(old->stx_mode) == S_ISDIR(entry->mode);
    case ENTRY_DIRECTORY:
        return (own || has_same_owner_and_mode(target, entry, old)) && !entry->opaque;
    case ENTRY_FILE:
        return own || (has_same_owner_and_mode(target, entry, old) &&
                       has_mode(target, creator, old, S_IWOTH));
    default:
        return false;
    }
}

bool rootfs_entry_is_permitted(struct rootfs_target *target, const struct rootfs_entry *entry,
                               const struct credentials *creator)
{
    int directory = rootfs_target_parent(target, entry->path);
    const char *name = *entry->path ? path_name(entry->path) : ".";
    struct statx parent, old;
    bool exists;

    /* A missing directory was skipped earlier, and so are its entries. Other errors pass, so that
     * applying the entry reports them. */
    if (directory < 0 || name_stat(directory, ".", &parent) < 0)
        return directory != -ENOENT && directory != -ENOTDIR;
    if (may_override(target, creator, &parent))
        return true;
    exists = name_stat(directory, name, &old) == 0;
    if (exists && may_keep(target, entry, creator, &old))
        return true;
    if (!*entry->path || !may_replace(target, creator, &parent, exists ? &old : NULL))
        return false;
    if (entry->kind == ENTRY_HARD_LINK)
        return may_link(target, entry, creator);
    /* A new object belongs to its creator, who can't give it away without CAP_CHOWN. */
    return entry->kind == ENTRY_WHITEOUT || is_user(creator, entry->user);
}

bool rootfs_entry_replaces_file(struct rootfs_target *target, const struct rootfs_entry *entry,
                                const struct credentials *creator)
{
    int directory = rootfs_target_parent(target, entry->path);
    struct statx parent, old;

    return directory >= 0 && name_stat(directory, ".", &parent) == 0 &&
           name_stat(directory, path_name(entry->path), &old) == 0 &&
           may_replace(target, creator, &parent, &old) && is_user(creator, entry->user) &&
           (is_in_group(creator, entry->group) || !has_same_owner_and_mode(target, entry, &old) ||
            !has_mode(target, creator, &old, S_IWOTH));
}
