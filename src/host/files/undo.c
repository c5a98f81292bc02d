/* SPDX-License-Identifier: Apache-2.0 */
#include "host/files/undo.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/text.h"
#include "host/files/ids.h"
#include "host/files/path.h"
#include "host/files/target.h"

enum {
    SPARE_DESCRIPTORS = 64,
    COPIES_MAXIMUM = 1 << 30, /* bytes */
};

/* What a name in the target was. */
struct old_object {
    char *path;
    struct statx st;                  /* the mode is 0 if the name did not exist */
    char *link;                       /* text of a symbolic link */
    struct archive_entry *attributes; /* extended ones, with ids as outside; NULL: none */
    struct file_contents contents;    /* of a regular file; the descriptor is -1 if they are lost */
};

struct rootfs_undo {
    /* It has no creator and no id map: the objects are those of the target, not of the archive. */
    struct rootfs_target target;
    const struct rootfs_ids *ids;
    struct old_object *objects;
    size_t count;
    json_t *known; /* recorded paths; true for a directory with everything below it */
    int copies;    /* memory file for contents that a descriptor can't keep */
    off_t copied;
    rlim_t descriptors; /* those below this number may stay open */
};

static const char *find_last_name(const char *path)
{
    return *path ? path_name(path) : ".";
}

/* Returns the open directory of an object, which the target keeps, or a negative errno. */
static int stat_path(struct rootfs_undo *undo, const char *path, struct statx *ret)
{
    int directory = rootfs_target_parent(&undo->target, path);
    int r = directory < 0 ? directory : name_stat(directory, find_last_name(path), ret);

    if (r == 0 && ret->stx_mnt_id != undo->target.mount)
        r = -EXDEV;
    return r < 0 ? r : directory;
}

static int record_attributes(struct rootfs_undo *undo, int directory, struct old_object *old)
{
    CLEANUP(free_ptr)
    char *object = text_format("/proc/self/fd/%d/%s", directory, find_last_name(old->path));
    char *names = undo->target.names, *value = undo->target.value;
    ssize_t length = llistxattr(object, names, ATTRIBUTE_MAXIMUM);

    if (length < 0)
        return errno == EOPNOTSUPP ? 0 : -errno;
    for (char *name = names; name < names + length; name += strlen(name) + 1) {
        ssize_t n;

        if (!attribute_is_kept(name))
            continue;
        n = lgetxattr(object, name, value, ATTRIBUTE_MAXIMUM);
        if (n < 0)
            return -errno;
        if (!old->attributes && !(old->attributes = archive_entry_new()))
            return -ENOMEM;
        archive_entry_xattr_add_entry(old->attributes, name, value, (size_t)n);
    }
    return 0;
}

static int record_link(struct rootfs_undo *undo, int directory, struct old_object *old)
{
    ssize_t n = readlinkat(directory, path_name(old->path), undo->target.value, PATH_MAX);

    if (n < 0)
        return -errno;
    old->link = text_format("%.*s", (int)n, undo->target.value);
    return 0;
}

/* Contents that can't be kept are no reason to refuse a restore, which will most likely succeed.
 * rootfs_undo_run() reports them. */
static void record_contents(struct rootfs_undo *undo, int directory, struct old_object *old,
                            bool overwritten)
{
    CLEANUP(close_fd) int fd = name_open_file(directory, path_name(old->path));
    const struct file_contents file = {.fd = fd};
    off_t size = (off_t)old->st.stx_size;

    if (fd >= 0 && !overwritten && (rlim_t)fd < undo->descriptors) {
        old->contents.fd = steal_fd(&fd);
    } else if (fd >= 0 && size <= COPIES_MAXIMUM - undo->copied) {
        if (file_contents_copy(&file, size, undo->copies, undo->copied) == 0)
            old->contents = (struct file_contents){.fd = undo->copies, .offset = undo->copied};
        undo->copied += size;
    }
}

static int add_object(struct rootfs_undo *undo, const char *path)
{
    /* "nocheck", because a path need not be valid UTF-8. */
    if (ARRAY_GROW(undo->objects, undo->count) < 0 ||
        json_object_set_new_nocheck(undo->known, path, json_false()) < 0)
        return -ENOMEM;
    undo->objects[undo->count++] = (struct old_object){.path = text_copy(path), .contents.fd = -1};
    return 0;
}

static bool is_unreachable(int r)
{
    return r == -ENOENT || r == -ENOTDIR || r == -ELOOP || r == -EXDEV;
}

/* Records one name, unless its directory doesn't exist. Then an earlier entry makes that directory,
 * and everything in it is removed with it. `overwritten`: a file gets new contents in place. */
static int record_object(struct rootfs_undo *undo, const char *path, bool overwritten)
{
    struct old_object *old;
    struct statx st;
    int directory, r;

    if (json_object_get(undo->known, path))
        return 0;
    directory = stat_path(undo, path, &st);
    if (directory == -ENOENT && undo->target.parent >= 0)
        return add_object(undo, path);
    if (directory < 0)
        return is_unreachable(directory) ? 0 : directory;
    r = add_object(undo, path);
    if (r < 0)
        return r;
    old = &undo->objects[undo->count - 1];
    old->st = st;
    if (S_ISREG(st.stx_mode))
        record_contents(undo, directory, old, overwritten);
    r = S_ISLNK(st.stx_mode) ? record_link(undo, directory, old) : 0;
    return r < 0 ? r : record_attributes(undo, directory, old);
}

static int list_directory(const struct rootfs_undo *undo, const char *path, struct name_list *ret)
{
    CLEANUP(close_fd) int directory = path_open_directory(undo->target.root, path);

    if (directory < 0)
        return is_unreachable(directory) ? 0 : directory;
    return name_list_read(directory, ret);
}

/* Records everything below a path, if it is a directory. */
static int record_below(struct rootfs_undo *undo, const char *path)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    int r;

    if (!json_is_false(json_object_get(undo->known, path)))
        return 0;
    (void)json_object_set_new_nocheck(undo->known, path, json_true());
    r = list_directory(undo, path, &list);
    for (size_t i = 0; r == 0 && i < list.count; i++) {
        CLEANUP(free_ptr) char *child = path_join(path, list.names[i]);

        r = record_object(undo, child, false);
        if (r == 0)
            r = record_below(undo, child);
    }
    return r;
}

/* Whether an unprivileged user's file gets new contents in place (rootfs_target_add_file()). */
static bool is_overwritten(const struct rootfs_undo *undo, const struct rootfs_entry *entry,
                           const struct credentials *creator)
{
    CLEANUP(rootfs_target_done) struct rootfs_target target = ROOTFS_TARGET_INIT;

    target.root = undo->target.root;
    target.ids = undo->ids;
    return entry->kind == ENTRY_FILE && creator_is_unprivileged(creator) &&
           !rootfs_entry_replaces_file(&target, entry, creator) &&
           rootfs_entry_is_permitted(&target, entry, creator);
}

static int record_entry(struct rootfs_undo *undo, const struct rootfs_entry *entry,
                        const struct credentials *creator)
{
    CLEANUP(free_ptr) char *parent = path_parent(entry->path);
    CLEANUP(free_ptr) char *temporary = path_join(parent, TEMPORARY_NAME);
    struct statx st;
    bool exists = stat_path(undo, entry->path, &st) >= 0;
    int r = record_object(undo, parent, false);

    /* What an earlier attempt has left under this name is not worth keeping. */
    if (r == 0 && !json_object_get(undo->known, temporary) && json_object_get(undo->known, parent))
        r = add_object(undo, temporary);
    if (r == 0)
        r = record_object(undo, entry->path, exists && is_overwritten(undo, entry, creator));
    if (r == 0 && exists && S_ISDIR(st.stx_mode) &&
        (entry->kind == ENTRY_WHITEOUT || entry->opaque || !S_ISDIR(entry->mode)))
        r = record_below(undo, entry->path);
    return r;
}

static int record_archive(struct rootfs_undo *undo, int archive_fd,
                          const struct rootfs_apply_options *options, struct error *error)
{
    CLEANUP(rootfs_reader_done) struct rootfs_reader reader = ROOTFS_READER_INIT;
    struct rootfs_entry entry;
    int r = rootfs_reader_open(&reader, archive_fd, ROOT_OF_OVERLAY, options, error);

    reader.skips_bulk = true;
    while (r == 0 && (r = rootfs_reader_next(&reader, &entry, error)) > 0) {
        r = record_entry(undo, &entry, options->creator);
        if (r < 0)
            return error_set(error, "rootfs-apply", r, "Can't read /%s in the target", entry.path);
    }
    return r;
}

int rootfs_undo_prepare(int archive_fd, int target_root, const struct rootfs_apply_options *options,
                        struct rootfs_undo **ret, struct error *error)
{
    static const struct rootfs_apply_options as_outside;
    struct rootfs_undo *undo = allocate(sizeof *undo);
    struct rlimit limit;
    int r;

    *undo = (struct rootfs_undo){.target = ROOTFS_TARGET_INIT,
                                 .ids = &options->ids,
                                 .known = json_object(),
                                 .copies = memfd_create("stasis-undo", MFD_CLOEXEC)};
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_cur > SPARE_DESCRIPTORS)
        undo->descriptors = limit.rlim_cur - SPARE_DESCRIPTORS;
    r = undo->copies < 0 ? error_set(error, "system", errno, "Can't create a memory file")
                         : rootfs_target_open(&undo->target, target_root, &as_outside, error);
    if (r == 0)
        r = record_archive(undo, archive_fd, options, error);
    if (r < 0)
        rootfs_undo_free(undo);
    else
        *ret = undo;
    return r;
}

static bool is_equal_time(const struct statx_timestamp *a, const struct statx_timestamp *b)
{
    return a->tv_sec == b->tv_sec && a->tv_nsec == b->tv_nsec;
}

static bool has_old_contents(const struct statx *old, const struct statx *now)
{
    return old->stx_size == now->stx_size && is_equal_time(&old->stx_mtime, &now->stx_mtime);
}

/* The change time alone would do, but its clock advances only every few milliseconds. */
static bool is_unchanged(const struct statx *old, const struct statx *now)
{
    return old->stx_ino == now->stx_ino && is_equal_time(&old->stx_ctime, &now->stx_ctime) &&
           old->stx_mode == now->stx_mode && old->stx_uid == now->stx_uid &&
           old->stx_gid == now->stx_gid && has_old_contents(old, now);
}

static bool are_contents_lost(const struct rootfs_undo *undo, const struct old_object *old)
{
    struct statx st;

    if (!S_ISREG(old->st.stx_mode) || old->contents.fd == undo->copies)
        return false;
    return name_stat(old->contents.fd, ".", &st) < 0 || !has_old_contents(&old->st, &st);
}

/* Removes what has taken the name of an object. This comes first, because the disk may be full. */
static int remove_new_object(struct rootfs_undo *undo, const struct old_object *old,
                             struct error *error)
{
    struct statx st;
    int directory = stat_path(undo, old->path, &st), r = directory;

    if (is_unreachable(directory))
        return 0;
    if (directory >= 0) {
        if (is_unchanged(&old->st, &st) || (S_ISDIR(old->st.stx_mode) && S_ISDIR(st.stx_mode)) ||
            are_contents_lost(undo, old))
            return 0;
        r = name_remove_all(directory, path_name(old->path), undo->target.mount);
    }
    return r < 0 ? rootfs_apply_error(error, r, old->path) : 0;
}

static struct rootfs_entry describe_object(const struct old_object *old,
                                           struct archive_entry *no_attributes)
{
    const struct statx *st = &old->st;

    return (struct rootfs_entry){
        .kind = S_ISREG(st->stx_mode)   ? ENTRY_FILE
                : S_ISDIR(st->stx_mode) ? ENTRY_DIRECTORY
                : S_ISLNK(st->stx_mode) ? ENTRY_SYMLINK
                                        : ENTRY_SPECIAL,
        .path = old->path,
        .target = old->link,
        .mode = st->stx_mode,
        .user = st->stx_uid,
        .group = st->stx_gid,
        .device = makedev(st->stx_rdev_major, st->stx_rdev_minor),
        .mtime = {.tv_sec = st->stx_mtime.tv_sec, .tv_nsec = st->stx_mtime.tv_nsec},
        .size = (int64_t)st->stx_size,
        .archive = old->attributes ? old->attributes : no_attributes,
    };
}

/* `links` has the number of the first object that was made again for each inode. */
static int make_old_file(struct rootfs_undo *undo, const struct old_object *old,
                         struct rootfs_entry *entry, json_t *links, struct error *error)
{
    CLEANUP(free_ptr)
    char *inode = text_format("%u:%u:%llu", old->st.stx_dev_major, old->st.stx_dev_minor,
                              (unsigned long long)old->st.stx_ino);
    const json_t *first = json_object_get(links, inode);
    int r;

    if (first) {
        entry->kind = ENTRY_HARD_LINK;
        entry->target = undo->objects[json_integer_value(first)].path;
        return rootfs_target_add_hard_link(&undo->target, entry, error);
    }
    r = rootfs_target_copy_file(&undo->target, entry, &old->contents, error);
    if (r == 0 && old->st.stx_nlink > 1)
        (void)json_object_set_new(links, inode, json_integer(old - undo->objects));
    return r;
}

static int make_old_object(struct rootfs_undo *undo, const struct old_object *old,
                           struct rootfs_entry *entry, json_t *links, struct error *error)
{
    struct statx st;
    bool exists = stat_path(undo, old->path, &st) >= 0;

    if (old->st.stx_mode == 0 || (exists && is_unchanged(&old->st, &st)))
        return 0;
    if (are_contents_lost(undo, old))
        return error_set(error, "rootfs-apply", 0, "The former contents of /%s are lost",
                         old->path);
    if (entry->kind == ENTRY_DIRECTORY)
        return rootfs_target_add_directory(&undo->target, entry, error);
    return entry->kind == ENTRY_FILE ? make_old_file(undo, old, entry, links, error)
                                     : rootfs_target_add_node(&undo->target, entry, error);
}

static int set_old_time(struct rootfs_undo *undo, const struct old_object *old,
                        const struct rootfs_entry *entry, struct error *error)
{
    struct statx st;

    if (!S_ISDIR(old->st.stx_mode) || stat_path(undo, old->path, &st) < 0 ||
        is_equal_time(&old->st.stx_mtime, &st.stx_mtime))
        return 0;
    return rootfs_target_set_directory_time(&undo->target, old->path, &entry->mtime, error);
}

static int compare_object_paths(const void *a, const void *b)
{
    return strcmp(((const struct old_object *)a)->path, ((const struct old_object *)b)->path);
}

enum undo_step { REMOVE_NEW, MAKE_OLD, SET_TIMES };

/* Carries out one step for all objects. `*result` and `error` keep the first failure. */
static void run_undo_step(struct rootfs_undo *undo, enum undo_step step, int *result,
                          struct error *error)
{
    struct archive_entry *no_attributes = archive_entry_new();
    json_t *links = json_object();

    /* The directory that the target keeps open may have been replaced. */
    close_fd(&undo->target.parent);
    for (size_t i = 0; no_attributes && i < undo->count; i++) {
        const struct old_object *old = &undo->objects[i];
        struct rootfs_entry entry = describe_object(old, no_attributes);
        struct error *first = *result == 0 ? error : NULL;
        int r = step == REMOVE_NEW ? remove_new_object(undo, old, first)
                : step == MAKE_OLD ? make_old_object(undo, old, &entry, links, first)
                                   : set_old_time(undo, old, &entry, first);

        if (*result == 0)
            *result = r;
    }
    if (!no_attributes && *result == 0)
        *result = error_set(error, "out-of-memory", ENOMEM, "Can't undo the changes of files");
    rootfs_target_close_staging(&undo->target);
    archive_entry_free(no_attributes);
    json_decref(links);
}

int rootfs_undo_run(struct rootfs_undo *undo, struct error *error)
{
    CLEANUP(impersonation_end) struct impersonation impersonation = IMPERSONATION_INIT;
    /* The target's user may be able to replace a file of somebody else, but not to bring it back.
     * Nothing of the archive but names is used here, so this works as root of the container. */
    int r = impersonate_creator(undo->ids, NULL, &impersonation);

    if (r < 0)
        return error_set(error, "system", r, "Can't take on the credentials of the target's root");
    /* A directory comes before everything in it. */
    if (undo->count > 0)
        qsort(undo->objects, undo->count, sizeof *undo->objects, compare_object_paths);
    run_undo_step(undo, REMOVE_NEW, &r, error);
    run_undo_step(undo, MAKE_OLD, &r, error);
    run_undo_step(undo, SET_TIMES, &r, error);
    return r;
}

void rootfs_undo_free(struct rootfs_undo *undo)
{
    if (!undo)
        return;
    for (size_t i = 0; i < undo->count; i++) {
        struct old_object *old = &undo->objects[i];

        if (old->contents.fd != undo->copies)
            close_fd(&old->contents.fd);
        archive_entry_free(old->attributes);
        free(old->link);
        free(old->path);
    }
    free(undo->objects);
    json_decref(undo->known);
    close_fd(&undo->copies);
    rootfs_target_done(&undo->target);
    free(undo);
}
