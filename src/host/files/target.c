/* SPDX-License-Identifier: Apache-2.0 */
#include "host/files/target.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/files/ids.h"
#include "host/files/large-files.h"
#include "host/files/path.h"

int rootfs_apply_error(struct error *error, int number, const char *path)
{
    const char *code = "rootfs-apply";
    int positive = number < 0 ? -number : number;

    if (positive == ENOSPC || positive == EDQUOT)
        code = "disk-full";
    else if (positive == EROFS)
        code = "rootfs-read-only";
    return error_set(error, code, number, "Can't write /%s", path);
}

static int refuse_mount(struct error *error, const char *path)
{
    return error_set(error, "rootfs-mount", EBUSY, "Can't write /%s, which a volume covers", path);
}

int rootfs_target_open(struct rootfs_target *target, int root,
                       const struct rootfs_apply_options *options, struct error *error)
{
    struct statx st;
    int r = name_stat(root, ".", &st);

    if (r < 0)
        return rootfs_apply_error(error, r, "");
    *target = ROOTFS_TARGET_INIT;
    target->root = root;
    target->mount = st.stx_mnt_id;
    target->ids = &options->ids;
    target->creator = options->creator;
    target->bulk = options->bulk;
    target->names = allocate(ATTRIBUTE_MAXIMUM);
    /* A file capability grows by 4 bytes when it gets the id of a user namespace's root. */
    target->value = allocate(ATTRIBUTE_MAXIMUM + 4);
    return 0;
}

void rootfs_target_done(struct rootfs_target *target)
{
    rootfs_target_close_staging(target);
    close_fd(&target->parent);
    free(target->parent_path);
    free(target->names);
    free(target->value);
    *target = ROOTFS_TARGET_INIT;
}

int rootfs_target_parent(struct rootfs_target *target, const char *path)
{
    CLEANUP(free_ptr) char *parent = path_parent(path);

    /* Entries of one directory follow each other in the archive, so the last directory stays
     * open. */
    if (target->parent >= 0 && text_equal(parent, target->parent_path))
        return target->parent;
    close_fd(&target->parent);
    target->parent = path_find_directory(target->root, parent);
    free(target->parent_path);
    target->parent_path = STEAL_PTR(parent);
    return target->parent;
}

/* Where an entry belongs: its directory, its name there, and what is there now. The new object is
 * made in the directory `staging`, under the target's temporary name. */
struct location {
    int directory, staging;
    const char *name;
    bool exists;
    struct statx st;
};

static int find_location(struct rootfs_target *target, const struct rootfs_entry *entry,
                         struct location *ret, struct error *error)
{
    struct location location = {.staging = -1, .name = *entry->path ? path_name(entry->path) : "."};
    int r;

    location.directory = rootfs_target_parent(target, entry->path);
    if (location.directory == -EXDEV)
        return refuse_mount(error, entry->path);
    if (location.directory < 0)
        return rootfs_apply_error(error, location.directory, entry->path);
    r = name_stat(location.directory, location.name, &location.st);
    if (r < 0 && r != -ENOENT)
        return rootfs_apply_error(error, r, entry->path);
    location.exists = r == 0;
    /* Volumes belong to the target, so a restore must not change them. Only the mount id reveals
     * them all: a bind mount can have the same device number as its parent. */
    if (location.exists && location.st.stx_mnt_id != target->mount &&
        entry->kind != ENTRY_MOUNT_POINT)
        return refuse_mount(error, entry->path);
    *ret = location;
    return 0;
}

static int remove_existing(struct rootfs_target *target, const struct location *location,
                           const struct rootfs_entry *entry, struct error *error)
{
    int r = name_remove_all(location->directory, location->name, target->mount);

    if (r == -EBUSY)
        return refuse_mount(error, entry->path);
    return r < 0 ? rootfs_apply_error(error, r, entry->path) : 0;
}

/* Removes an object that an interrupted attempt has left under the temporary name. A directory is
 * removed only when it is empty: somebody else may have put it there. */
static int remove_temporary(const struct rootfs_target *target, int directory)
{
    if (unlinkat(directory, target->temporary, 0) == 0 || errno == ENOENT)
        return 0;
    return unlinkat(directory, target->temporary, AT_REMOVEDIR) < 0 ? -errno : 0;
}

static void remove_large_files(int staging)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;

    if (name_list_read(staging, &list) < 0)
        return;
    for (size_t i = 0; i < list.count; i++) { /* they are named by their numbers */
        if (strspn(list.names[i], "0123456789") == strlen(list.names[i]))
            (void)unlinkat(staging, list.names[i], 0);
    }
}

static int remove_old_staging_directory(const struct rootfs_target *target)
{
    CLEANUP(close_fd) int old = -1;

    if (remove_temporary(target, target->root) == 0)
        return 0;
    old = path_find_directory(target->root, target->temporary);
    if (old >= 0) {
        (void)remove_temporary(target, old);
        remove_large_files(old);
    }
    return remove_temporary(target, target->root);
}

/* Processes of the container may write to the parent directory and may have replaced the new
 * staging directory with one of their own. So this checks that it is ours, private and empty. */
static int check_staging_directory(const struct rootfs_target *target, int staging)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    struct statx st;
    int r = name_stat(staging, ".", &st);

    if (r == 0)
        r = name_list_read(staging, &list);
    if (r < 0)
        return r;
    /* setfsuid(-1) changes nothing, and returns the user that owns the files we create. */
    return S_ISDIR(st.stx_mode) && (st.stx_mode & 0777) == 0700 &&
                   st.stx_uid == (uid_t)setfsuid((uid_t)-1) && st.stx_mnt_id == target->mount &&
                   list.count == 0
               ? 0
               : -EPERM;
}

/* A privileged creator works in a staging directory that is closed to others. Otherwise a process
 * of the container could replace an object between its creation and the change of its owner or
 * mode, and gain rights. */
static int open_staging_directory(struct rootfs_target *target)
{
    CLEANUP(close_fd) int staging = -1;
    int r = target->staging < 0 ? remove_old_staging_directory(target) : 0;

    if (r < 0 || target->staging >= 0)
        return r;
    if (mkdirat(target->root, target->temporary, 0700) < 0)
        return -errno;
    staging = path_find_directory(target->root, target->temporary);
    r = staging < 0 ? staging : check_staging_directory(target, staging);
    if (r == 0)
        target->staging = steal_fd(&staging);
    return r;
}

void rootfs_target_close_staging(struct rootfs_target *target)
{
    if (target->staging < 0)
        return;
    (void)remove_temporary(target, target->staging);
    if (target->filled)
        remove_large_files(target->staging);
    close_fd(&target->staging);
    (void)unlinkat(target->root, target->temporary, AT_REMOVEDIR);
}

/* An unprivileged user has no staging directory: files are made where they belong, one after
 * the other. */
int rootfs_target_load_large_files(struct rootfs_target *target,
                                   const struct large_content *contents, size_t count,
                                   struct error *error)
{
    int r;

    if (count == 0 || creator_is_unprivileged(target->creator))
        return 0;
    r = open_staging_directory(target);
    if (r < 0)
        return rootfs_apply_error(error, r, "");
    target->filled = true;
    return large_files_load(target->bulk, contents, count, target->staging, error);
}

/* An unprivileged creator has no rights that a process of the container could gain by replacing an
 * unfinished object, so objects are made right beside their final name. */
static int begin_object(struct rootfs_target *target, struct location *location,
                        const struct rootfs_entry *entry, struct error *error)
{
    bool plain = creator_is_unprivileged(target->creator);
    int r = plain ? remove_temporary(target, location->directory) : open_staging_directory(target);

    location->staging = plain ? location->directory : target->staging;
    return r < 0 ? rootfs_apply_error(error, r, entry->path) : 0;
}

/* Some file systems don't support RENAME_NOREPLACE. link(2) never replaces anything either, but
 * doesn't take directories; rename(2) replaces a directory only if it is empty, which loses
 * nothing. */
static int move_without_replacing(const struct rootfs_target *target,
                                  const struct location *location)
{
    const char *from = target->temporary;
    int r = 0;

    if (renameat2(location->staging, from, location->directory, location->name, RENAME_NOREPLACE) ==
        0)
        return 0;
    if (errno != EINVAL)
        return errno == ENOTEMPTY ? -EEXIST : -errno;
    if (linkat(location->staging, from, location->directory, location->name, 0) == 0)
        return remove_temporary(target, location->staging);
    if (errno != EPERM ||
        renameat(location->staging, from, location->directory, location->name) < 0)
        r = errno == ENOTEMPTY ? -EEXIST : -errno;
    return r;
}

/* rename(2) replaces the old object in one step, so that a process never finds the name missing. It
 * doesn't replace a directory with contents, nor anything by a directory: these are removed
 * before. */
static int move_into_location(struct rootfs_target *target, const struct location *location,
                              const struct rootfs_entry *entry, struct error *error)
{
    bool clears = location->exists && (S_ISDIR(location->st.stx_mode) || S_ISDIR(entry->mode));
    int r;

    if (target->adds_only) {
        r = move_without_replacing(target, location);
        return r < 0 ? rootfs_apply_error(error, r, entry->path) : 0;
    }
    r = clears ? remove_existing(target, location, entry, error) : 0;
    if (r < 0)
        return r;
    if (renameat(location->staging, target->temporary, location->directory, location->name) < 0)
        return rootfs_apply_error(error, errno, entry->path);
    return 0;
}

/* `fd` refers to the new object, even if a process has replaced its name by now; -1 means that it
 * is a hard link to an old one. The temporary name is removed after a failure, and also after a
 * hard link: rename(2) does nothing when both names belong to the same file. */
static int finish_object(struct rootfs_target *target, const struct location *location, int fd,
                         const struct rootfs_entry *entry, struct error *error)
{
    int r = fd < 0 ? 0 : object_set_metadata(target, fd, entry, error);

    if (r == 0 && fd >= 0 && fstat(fd, &target->made) < 0)
        r = rootfs_apply_error(error, errno, entry->path);
    if (r == 0)
        r = move_into_location(target, location, entry, error);
    if (r < 0 || fd < 0)
        (void)remove_temporary(target, location->staging);
    return r;
}

static int write_large_file(const struct rootfs_target *target, const struct rootfs_entry *entry,
                            int fd, struct error *error)
{
    const struct large_content content = {.number = entry->contents, .size = (uint64_t)entry->size};
    int r;

    /* rootfs_target_load_large_files() has already written the contents. */
    if (target->filled)
        return 0;
    if (ftruncate(fd, entry->size) < 0)
        return rootfs_apply_error(error, errno, entry->path);
    r = large_file_load(target->bulk, &content, fd, error);
    return r < 0 ? error_wrap(error, r, "Can't write /%s", entry->path) : 0;
}

static int write_contents(const struct rootfs_target *target, const struct rootfs_entry *entry,
                          struct rootfs_reader *reader, int fd, struct error *error)
{
    const void *data;
    size_t length;
    int64_t offset, end = 0;
    int r, written = 0;

    if (entry->contents)
        return write_large_file(target, entry, fd, error);
    while (written == 0 &&
           (r = rootfs_reader_data(reader, entry, &data, &length, &offset, error)) > 0) {
        written = file_write_at(fd, data, length, (uint64_t)offset);
        end = offset + (int64_t)length;
    }
    if (written < 0)
        return rootfs_apply_error(error, written, entry->path);
    /* The archive has no data for a hole at the end, so the file is still too short. */
    if (r == 0 && end < entry->size && ftruncate(fd, entry->size) < 0)
        return rootfs_apply_error(error, errno, entry->path);
    return r;
}

/* Overwrites the contents of an existing file. This is for an unprivileged user who may write to
 * the file but not to its directory, or who could not give a new file to the same group. */
static int overwrite_file(struct rootfs_target *target, const struct location *location,
                          const struct rootfs_entry *entry, struct rootfs_reader *reader,
                          struct error *error)
{
    /* A process may have replaced the file with a link, a FIFO or a terminal. These flags keep
     * open(2) from following, blocking or acquiring a controlling terminal. */
    const int flags = O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC;
    CLEANUP(close_fd) int fd = openat(location->directory, location->name, flags);
    struct stat st;
    int r;

    /* Its owner may make a read-only file writable. */
    if (fd < 0 && errno == EACCES && location->st.stx_uid == (uid_t)setfsuid((uid_t)-1) &&
        fchmodat(location->directory, location->name, 0600, AT_SYMLINK_NOFOLLOW) == 0)
        fd = openat(location->directory, location->name, flags);
    if (fd < 0 || fstat(fd, &st) < 0)
        return rootfs_apply_error(error, errno, entry->path);
    if (!S_ISREG(st.st_mode)) /* a process has replaced it */
        return rootfs_apply_error(error, EBUSY, entry->path);
    if (ftruncate(fd, 0) < 0)
        return rootfs_apply_error(error, errno, entry->path);
    r = write_contents(target, entry, reader, fd, error);
    if (r < 0)
        return r;
    /* Without capabilities, only the owner may set mode and times. */
    return st.st_uid == (uid_t)setfsuid((uid_t)-1)
               ? object_set_metadata(target, fd, entry, error)
               : object_set_user_attributes(target, fd, entry, error);
}

/* Creates a file, or takes the one that rootfs_target_load_large_files() has made. */
static int open_new_file(const struct rootfs_target *target, const struct location *location,
                         const struct rootfs_entry *entry)
{
    const int flags = O_WRONLY | O_NOFOLLOW | O_CLOEXEC;
    char number[24];

    if (!target->filled || !entry->contents)
        return openat(location->staging, target->temporary, flags | O_CREAT | O_EXCL, 0600);
    (void)snprintf(number, sizeof number, "%" PRIu64, entry->contents);
    return renameat(location->staging, number, location->staging, target->temporary) < 0
               ? -1
               : openat(location->staging, target->temporary, flags);
}

static int make_new_file(struct rootfs_target *target, struct location *location,
                         const struct rootfs_entry *entry, struct rootfs_reader *reader,
                         struct error *error)
{
    CLEANUP(close_fd) int fd = -1;
    int r = begin_object(target, location, entry, error);

    if (r < 0)
        return r;
    fd = open_new_file(target, location, entry);
    if (fd < 0)
        return rootfs_apply_error(error, errno, entry->path);
    r = reader ? write_contents(target, entry, reader, fd, error) : 0;
    if (r == 0)
        return finish_object(target, location, fd, entry, error);
    (void)remove_temporary(target, location->staging);
    return r;
}

int rootfs_target_add_file(struct rootfs_target *target, const struct rootfs_entry *entry,
                           struct rootfs_reader *reader, struct error *error)
{
    struct location location;
    int r = find_location(target, entry, &location, error);

    if (r < 0)
        return r;
    if (location.exists && S_ISREG(location.st.stx_mode) &&
        creator_is_unprivileged(target->creator) &&
        !rootfs_entry_replaces_file(target, entry, target->creator))
        return overwrite_file(target, &location, entry, reader, error);
    return make_new_file(target, &location, entry, reader, error);
}

int file_contents_copy(const struct file_contents *contents, off_t size, int to, off_t offset)
{
    off_t end = contents->offset + size, shift = offset - contents->offset;
    char piece[64 << 10];

    for (off_t at = contents->offset; at < end;) {
        ssize_t n;
        int r;

        at = lseek(contents->fd, at, SEEK_DATA);
        if (at < 0 && errno != ENXIO)
            return -errno;
        if (at < 0 || at >= end) /* the rest is a hole */
            break;
        n = pread(contents->fd, piece, (size_t)MIN(end - at, (off_t)sizeof piece), at);
        r = n < 0    ? -errno
            : n == 0 ? -ENODATA
                     : file_write_at(to, piece, (size_t)n, (uint64_t)(at + shift));
        if (r < 0)
            return r;
        at += n;
    }
    return ftruncate(to, offset + size) < 0 ? -errno : 0;
}

int rootfs_target_copy_file(struct rootfs_target *target, const struct rootfs_entry *entry,
                            const struct file_contents *contents, struct error *error)
{
    CLEANUP(close_fd) int fd = -1;
    struct location location;
    int r = find_location(target, entry, &location, error);

    if (r == 0)
        r = begin_object(target, &location, entry, error);
    if (r < 0)
        return r;
    fd = open_new_file(target, &location, entry);
    r = fd < 0 ? -errno : file_contents_copy(contents, entry->size, fd, 0);
    if (r == 0)
        return finish_object(target, &location, fd, entry, error);
    (void)remove_temporary(target, location.staging);
    return rootfs_apply_error(error, r, entry->path);
}

static int make_node(const struct rootfs_target *target, const struct location *location,
                     const struct rootfs_entry *entry)
{
    int r;

    /* The modes keep other users out until finish_object() has set the owner. */
    if (entry->kind == ENTRY_SYMLINK)
        r = symlinkat(entry->target, location->staging, target->temporary);
    else if (S_ISDIR(entry->mode))
        r = mkdirat(location->staging, target->temporary, 0700);
    else
        r = mknodat(location->staging, target->temporary, (entry->mode & S_IFMT) | 0600,
                    entry->device);
    return r < 0 ? -errno : 0;
}

/* Makes any object except a regular file. These can only be opened once they exist, so their type
 * is checked again. */
static int add_new_object(struct rootfs_target *target, struct location *location,
                          const struct rootfs_entry *entry, struct error *error)
{
    CLEANUP(close_fd) int fd = -1;
    struct stat st;
    int r = begin_object(target, location, entry, error);

    if (r < 0)
        return r;
    r = make_node(target, location, entry);
    if (r < 0)
        return rootfs_apply_error(error, r, entry->path);
    /* O_PATH works for every type, and neither waits for a FIFO nor calls a device driver. */
    fd = openat(location->staging, target->temporary, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) < 0)
        return rootfs_apply_error(error, errno, entry->path);
    if ((st.st_mode & S_IFMT) != (entry->mode & S_IFMT)) /* a process has replaced it */
        return rootfs_apply_error(error, EBUSY, entry->path);
    return finish_object(target, location, fd, entry, error);
}

int rootfs_target_add_node(struct rootfs_target *target, const struct rootfs_entry *entry,
                           struct error *error)
{
    struct location location;
    int r = find_location(target, entry, &location, error);

    return r < 0 ? r : add_new_object(target, &location, entry, error);
}

/* A hard link can't change an object, so it needs no metadata. It is made under the temporary name,
 * too, because link(2) doesn't replace an existing file. */
int rootfs_target_add_hard_link(struct rootfs_target *target, const struct rootfs_entry *entry,
                                struct error *error)
{
    CLEANUP(free_ptr) char *first_parent = path_parent(entry->target);
    CLEANUP(close_fd) int first = path_find_directory(target->root, first_parent);
    struct location location;
    int r = find_location(target, entry, &location, error);

    if (r < 0)
        return r;
    if (first < 0)
        return rootfs_apply_error(error, first, entry->path);
    r = begin_object(target, &location, entry, error);
    if (r < 0)
        return r;
    if (linkat(first, path_name(entry->target), location.staging, target->temporary, 0) < 0)
        return rootfs_apply_error(error, errno, entry->path);
    return finish_object(target, &location, -1, entry, error);
}

/* An existing directory keeps its contents. An unprivileged user can't change the metadata of
 * another user's directory; rootfs_entry_is_permitted() only accepts one that is right already. */
static int update_directory(struct rootfs_target *target, const struct location *location,
                            const struct rootfs_entry *entry, struct error *error)
{
    const int flags = O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
    CLEANUP(close_fd) int fd = openat(location->directory, location->name, flags);
    struct statx st;
    int r = fd < 0 ? -errno : name_stat(fd, ".", &st);

    if (r < 0)
        return rootfs_apply_error(error, r, entry->path);
    if (st.stx_ino != location->st.stx_ino || st.stx_mnt_id != location->st.stx_mnt_id)
        return rootfs_apply_error(error, EBUSY, entry->path); /* a process has replaced it */
    if (creator_is_unprivileged(target->creator) && st.stx_uid != (uid_t)setfsuid((uid_t)-1))
        return object_set_user_attributes(target, fd, entry, error);
    return object_set_metadata(target, fd, entry, error);
}

int rootfs_target_add_directory(struct rootfs_target *target, const struct rootfs_entry *entry,
                                struct error *error)
{
    struct location location;
    int r = find_location(target, entry, &location, error);

    if (r < 0)
        return r;
    return location.exists && S_ISDIR(location.st.stx_mode)
               ? update_directory(target, &location, entry, error)
               : add_new_object(target, &location, entry, error);
}

int rootfs_target_apply_whiteout(struct rootfs_target *target, const struct rootfs_entry *entry,
                                 struct error *error)
{
    struct location location;
    int r = rootfs_target_parent(target, entry->path);

    /* Without its directory, the file is already gone. */
    if (r == -ENOENT || r == -ENOTDIR)
        return 0;
    r = find_location(target, entry, &location, error);
    return r == 0 && location.exists ? remove_existing(target, &location, entry, error) : r;
}

int rootfs_target_add_mount_point(struct rootfs_target *target, const struct rootfs_entry *entry,
                                  struct error *error)
{
    bool directory = S_ISDIR(entry->mode);
    struct location location;
    int r = find_location(target, entry, &location, error);

    if (r < 0)
        return r;
    /* A mount will cover this object, so only its type matters: a directory can be mounted only on
     * a directory, and a file only on a file. */
    if (location.exists &&
        (location.st.stx_mnt_id != target->mount || S_ISDIR(location.st.stx_mode) == directory))
        return 0;
    return directory ? add_new_object(target, &location, entry, error)
                     : make_new_file(target, &location, entry, NULL, error);
}

int rootfs_target_set_directory_time(struct rootfs_target *target, const char *path,
                                     const struct timespec *mtime, struct error *error)
{
    struct timespec times[2] = {{.tv_nsec = UTIME_OMIT}, *mtime};
    CLEANUP(close_fd) int fd = path_open_directory(target->root, path);

    if (fd == -ENOENT || fd == -ENOTDIR)
        return 0;
    if (fd < 0 || futimens(fd, times) < 0)
        return rootfs_apply_error(error, fd < 0 ? fd : errno, path);
    return 0;
}

static bool has_entry_owner(struct rootfs_target *target, const struct rootfs_entry *entry,
                            const struct statx *st)
{
    uint32_t user, group;

    return id_to_outside(&target->ids->users, entry->user, &user) && user == st->stx_uid &&
           id_to_outside(&target->ids->groups, entry->group, &group) && group == st->stx_gid;
}

bool rootfs_entry_would_change(struct rootfs_target *target, const struct rootfs_entry *entry)
{
    int directory = rootfs_target_parent(target, entry->path);
    struct statx st;
    int r = directory < 0 ? directory
                          : name_stat(directory, *entry->path ? path_name(entry->path) : ".", &st);

    if (entry->kind == ENTRY_WHITEOUT)
        return r != -ENOENT && r != -ENOTDIR;
    if (r < 0)
        return true;
    if (entry->kind == ENTRY_MOUNT_POINT)
        return S_ISDIR(st.stx_mode) != S_ISDIR(entry->mode);
    return entry->kind != ENTRY_DIRECTORY || entry->opaque || st.stx_mode != entry->mode ||
           !has_entry_owner(target, entry, &st);
}
