/* SPDX-License-Identifier: Apache-2.0 */
#include "host/files/rootfs.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/text.h"
#include "host/files/ids.h"
#include "host/files/impersonation.h"
#include "host/files/path.h"
#include "host/files/reader.h"
#include "host/files/target.h"
#include "host/files/writer.h"

struct directory_time {
    char *path;
    struct timespec mtime;
    mode_t mode; /* also to be set at the end; 0: it is right already */
};

struct apply {
    struct rootfs_target target;
    struct rootfs_reader reader;
    struct rootfs_contents contents;
    struct directory_time *times; /* parents before children */
    size_t time_count;
};

/* Without capabilities, even the owner can't fill a read-only directory, such as those in the
 * module cache of Go. So that stays writable until finish_directory(). */
static int begin_directory(struct apply *apply, const struct rootfs_entry *entry)
{
    const struct credentials *creator = apply->target.creator;
    bool closed = creator_is_unprivileged(creator) && entry->user == creator->users[1] &&
                  (entry->mode & S_IRWXU) != S_IRWXU;

    if (ARRAY_GROW(apply->times, apply->time_count) < 0)
        return -ENOMEM;
    apply->times[apply->time_count++] = (struct directory_time){
        .path = text_copy(entry->path), .mtime = entry->mtime, .mode = closed ? entry->mode : 0};
    return closed ? rootfs_target_set_directory_mode(&apply->target, entry->path,
                                                     entry->mode | S_IRWXU)
                  : 0;
}

/* Errors by which the kernel stops an unprivileged user; -ENOTEMPTY comes from a directory with
 * files of other users in it. */
static bool is_permission_refusal(int r)
{
    return r == -EACCES || r == -EPERM || r == -ENOTEMPTY;
}

/* Removes what the archive doesn't have in this directory. Other mounts stay, with the directories
 * that lead to them, and so do files that the user of the target may not remove. */
static int remove_extra_objects(struct apply *apply, const char *path)
{
    CLEANUP(close_fd) int directory = path_open_directory(apply->target.root, path);
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    int r = directory < 0 ? directory : name_list_read(directory, &list);

    for (size_t i = 0; r == 0 && i < list.count; i++) {
        CLEANUP(free_ptr) char *child = path_join(path, list.names[i]);

        /* The staging directory is not in the archive, but has the large files that are still to be
         * moved to their paths. */
        if (json_object_get(apply->contents.kept, child) ||
            (apply->target.filled && text_equal(child, apply->target.temporary)))
            continue;
        r = name_remove_all(directory, list.names[i], apply->target.mount);
        if (r == -EBUSY ||
            (is_permission_refusal(r) && creator_is_unprivileged(apply->target.creator)))
            r = 0;
    }
    return r;
}

static int apply_directory(struct apply *apply, const struct rootfs_entry *entry,
                           struct error *error)
{
    int r = rootfs_target_add_directory(&apply->target, entry, error);

    if (r < 0)
        return r;
    r = begin_directory(apply, entry);
    /* An opaque directory hid the image's files in the source, and the archive of a tree is
     * complete. In both cases, other files did not exist for the saved processes. */
    if (r == 0 && (entry->opaque || apply->contents.is_tree))
        r = remove_extra_objects(apply, entry->path);
    return r < 0 ? rootfs_apply_error(error, r, entry->path) : 0;
}

/* Archives of earlier versions have the mount points of single files. If the target has no mount
 * there, an empty file would take the place of a library. */
static bool is_needless_mount_point(const struct apply *apply, const struct rootfs_entry *entry)
{
    return entry->kind == ENTRY_MOUNT_POINT && !S_ISDIR(entry->mode) && !apply->contents.is_tree;
}

static int apply_entry(struct apply *apply, const struct rootfs_entry *entry, struct error *error)
{
    switch (entry->kind) {
    case ENTRY_FILE:
        return rootfs_target_add_file(&apply->target, entry, &apply->reader, error);
    case ENTRY_DIRECTORY:
        return apply_directory(apply, entry, error);
    case ENTRY_SYMLINK:
    case ENTRY_SPECIAL:
        return rootfs_target_add_node(&apply->target, entry, error);
    case ENTRY_HARD_LINK:
        return rootfs_target_add_hard_link(&apply->target, entry, error);
    case ENTRY_WHITEOUT:
        return rootfs_target_apply_whiteout(&apply->target, entry, error);
    case ENTRY_MOUNT_POINT:
        if (is_needless_mount_point(apply, entry))
            return 0;
        return rootfs_target_add_mount_point(&apply->target, entry, error);
    }
    return 0;
}

/* A tmpfs exists only in the snapshot, so a file of it that can't be made is lost. For files of
 * other users that doesn't matter: either the target has them, or its user doesn't need them. But
 * without their own files the processes would fail later, so the restore fails now. */
static int check_lost_file(struct apply *apply, const struct rootfs_entry *entry,
                           struct error *error)
{
    const struct credentials *creator = apply->target.creator;
    int directory = rootfs_target_parent(&apply->target, entry->path);
    struct statx st;

    if (!apply->contents.is_tree || !*entry->path || entry->kind == ENTRY_MOUNT_POINT ||
        entry->user != creator->users[1] ||
        (directory >= 0 && name_stat(directory, path_name(entry->path), &st) == 0 &&
         (st.stx_mode & S_IFMT) == (entry->mode & S_IFMT)))
        return 0;
    return error_set(error, "target-privileges", EPERM,
                     "/%s, which the snapshot has in a tmpfs, is missing in the target, and its "
                     "user (%u) could not make it there",
                     entry->path, entry->user);
}

static void count_difference(struct rootfs_summary *summary, const struct rootfs_entry *entry)
{
    if (summary->skipped++ == 0)
        (void)snprintf(summary->first_skipped, sizeof summary->first_skipped, "/%s", entry->path);
}

/* Only a member of a group may give a file to it or set its setgid bit, and only the owner of a
 * file may set its time. */
static void count_incomplete_entry(struct apply *apply, const struct rootfs_entry *entry)
{
    int directory = rootfs_target_parent(&apply->target, entry->path);
    struct statx st;

    if ((entry->kind != ENTRY_FILE && entry->kind != ENTRY_DIRECTORY) || !*entry->path ||
        directory < 0 || name_stat(directory, path_name(entry->path), &st) < 0)
        return;
    if (id_as_inside(&apply->target.ids->groups, st.stx_gid) != entry->group ||
        (st.stx_mode ^ entry->mode) & S_ISGID ||
        (entry->kind == ENTRY_FILE && st.stx_mtime.tv_sec != entry->mtime.tv_sec))
        count_difference(&apply->contents.summary, entry);
}

/* Runtimes and their hooks write the same files in each container, such as the links to NVIDIA's
 * libraries. So a file of another user counts only if it is missing, or has another size. */
static void count_skipped_entry(struct apply *apply, const struct rootfs_entry *entry)
{
    int directory = rootfs_target_parent(&apply->target, entry->path);
    struct statx st;
    bool exists = directory >= 0 && name_stat(directory, path_name(entry->path), &st) == 0;
    bool differs = exists == (entry->kind == ENTRY_WHITEOUT);

    if (exists && entry->kind == ENTRY_FILE)
        differs =
            entry->user == apply->target.creator->users[1] || st.stx_size != (uint64_t)entry->size;
    if (differs && entry->kind != ENTRY_MOUNT_POINT && entry->kind != ENTRY_DIRECTORY)
        count_difference(&apply->contents.summary, entry);
}

/* For an unprivileged user, only changes that this user could have made are applied. Everything
 * else stays as it is in the target. */
static int apply_as_unprivileged(struct apply *apply, const struct rootfs_entry *entry,
                                 struct error *error)
{
    struct error problem = ERROR_INIT;
    int r = -EPERM;

    if (rootfs_entry_is_permitted(&apply->target, entry, apply->target.creator))
        r = apply_entry(apply, entry, &problem);
    if (r < 0 && !is_permission_refusal(r)) {
        error_move(error, &problem);
        return r;
    }
    error_done(&problem);
    if (r < 0)
        count_skipped_entry(apply, entry);
    else
        count_incomplete_entry(apply, entry);
    return r < 0 ? check_lost_file(apply, entry, error) : 0;
}

static int finish_directory(struct apply *apply, const struct directory_time *time,
                            struct error *error)
{
    struct error problem = ERROR_INIT;
    int r = rootfs_target_set_directory_time(&apply->target, time->path, &time->mtime, &problem);

    if (r == 0 && time->mode) {
        r = rootfs_target_set_directory_mode(&apply->target, time->path, time->mode);
        r = r < 0 ? rootfs_apply_error(&problem, r, time->path) : 0;
    }
    if (is_permission_refusal(r) && creator_is_unprivileged(apply->target.creator))
        r = 0;
    if (r < 0)
        error_move(error, &problem);
    error_done(&problem);
    return r;
}

static int apply_entries(struct apply *apply, struct error *error)
{
    bool plain = creator_is_unprivileged(apply->target.creator);
    struct rootfs_entry entry;
    int r;

    while ((r = rootfs_reader_next(&apply->reader, &entry, error)) > 0) {
        r = plain ? apply_as_unprivileged(apply, &entry, error) : apply_entry(apply, &entry, error);
        if (r < 0)
            return r;
    }
    /* Creating or removing a name changes the time of its directory. So these times are set last,
     * when the staging directory is gone, too. */
    rootfs_target_close_staging(&apply->target);
    for (size_t i = apply->time_count; r == 0 && i-- > 0;)
        r = finish_directory(apply, &apply->times[i], error);
    return r;
}

/* An overlay sets this flag also when only the mount is read-only. */
static bool is_read_only(int root)
{
    struct statvfs st;

    return fstatvfs(root, &st) == 0 && (st.f_flag & ST_RDONLY);
}

/* A read-only target is fine as long as the archive would change nothing but times. */
static int check_read_only_target(struct apply *apply, struct error *error)
{
    struct rootfs_entry entry;
    int r;

    while ((r = rootfs_reader_next(&apply->reader, &entry, error)) > 0) {
        if (!is_needless_mount_point(apply, &entry) &&
            rootfs_entry_would_change(&apply->target, &entry))
            return error_set(error, "rootfs-read-only", EROFS,
                             "Can't write /%s: the file system is read-only", entry.path);
    }
    return r;
}

static int apply_checked(struct apply *apply, int archive_fd, int root,
                         const struct rootfs_apply_options *options, struct error *error)
{
    int r = rootfs_target_open(&apply->target, root, options, error);

    if (r == 0)
        r = rootfs_reader_open(&apply->reader, archive_fd,
                               apply->contents.is_tree ? ROOT_OF_TREE : ROOT_OF_OVERLAY, options,
                               error);
    if (r < 0)
        return r;
    if (is_read_only(root))
        return check_read_only_target(apply, error);
    r = rootfs_target_load_large_files(&apply->target, apply->contents.large,
                                       apply->contents.large_count, error);
    return r < 0 ? r : apply_entries(apply, error);
}

static void apply_done(struct apply *apply)
{
    rootfs_target_done(&apply->target);
    rootfs_reader_done(&apply->reader);
    rootfs_contents_done(&apply->contents);
    for (size_t i = 0; i < apply->time_count; i++)
        free(apply->times[i].path);
    free(apply->times);
}

static int apply_kind(const char *kind, int archive_fd, int root,
                      const struct rootfs_apply_options *options, struct rootfs_summary *ret,
                      struct error *error)
{
    CLEANUP(impersonation_end) struct impersonation impersonation = IMPERSONATION_INIT;
    CLEANUP(apply_done) struct apply apply = {.target = ROOTFS_TARGET_INIT};
    /* A first pass checks the whole archive, so that an invalid one changes nothing. */
    int r = rootfs_contents_read(&apply.contents, archive_fd, kind, options, error);

    if (r < 0)
        return r;
    /* The archive is untrusted. With the credentials of an unprivileged target, the kernel refuses
     * what that target could not have done itself. */
    r = impersonate_creator(&options->ids, options->creator, &impersonation);
    if (r < 0)
        r = error_set(error, "system", r, "Can't take on the credentials of the target's user");
    if (r == 0)
        r = apply_checked(&apply, archive_fd, root, options, error);
    if (r == 0 && ret)
        *ret = apply.contents.summary;
    return r;
}

int rootfs_apply(int archive_fd, int target_root, const struct rootfs_apply_options *options,
                 struct rootfs_summary *ret, struct error *error)
{
    return apply_kind(ROOT_OF_OVERLAY, archive_fd, target_root, options, ret, error);
}

int tree_apply(int archive_fd, int directory, const struct rootfs_apply_options *options,
               struct rootfs_summary *ret, struct error *error)
{
    return apply_kind(ROOT_OF_TREE, archive_fd, directory, options, ret, error);
}
