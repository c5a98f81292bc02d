/* SPDX-License-Identifier: Apache-2.0 */
#include "host/files/rootfs.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/basic/text.h"
#include "host/files/path.h"
#include "host/files/writer.h"

/*
 * The upper layer of the overlay says which names changed, but their contents are read from the
 * merged view of the container. So files with data in a lower layer, attributes that the overlay
 * hides and ids that it maps need no special treatment. A directory that was renamed gets its
 * contents from another directory of a lower layer, and is saved as a whole.
 */
struct save {
    struct rootfs_writer writer;
    int upper; /* -1: everything is saved, not only changes */
    int merged;
    uint64_t mount;
    bool indexed;
    int64_t since; /* when the upper layer was created, in seconds since 1970 */
    const char *opaque_name, *redirect_name, *origin_name;
    struct period setup;
    const char *const *exclusions;
    const json_t *required;
    const uint32_t *without_user;
    struct large_files *large;
};

/* Everything below these is left out too, because their directory is never entered. */
static const char *const never_saved[] = {
    "proc",      "sys",          "dev", ".dockerenv", "run/.containerenv", "etc/resolv.conf",
    "etc/hosts", "etc/hostname", NULL,
};

static bool matches_exclusion(const char *pattern, const char *path)
{
    if (strchr(pattern, '/')) {
        CLEANUP(free_ptr) char *absolute = text_format("/%s", path);

        return fnmatch(pattern, absolute, 0) == 0;
    }
    return fnmatch(pattern, path_name(path), 0) == 0;
}

static bool is_excluded(const struct save *save, const char *path)
{
    for (size_t i = 0; save->exclusions && save->exclusions[i]; i++) {
        if (matches_exclusion(save->exclusions[i], path))
            return true;
    }
    return false;
}

/* `excluded` says whether a directory above is excluded, and then whether the object is. */
static bool is_left_out(const struct save *save, const char *path, bool *excluded)
{
    *excluded = *excluded || is_excluded(save, path);
    for (size_t i = 0; save->upper >= 0 && never_saved[i]; i++) {
        if (text_equal(path, never_saved[i]))
            return true;
    }
    return text_equal(path_name(path), TEMPORARY_NAME) ||
           (*excluded && !json_object_get(save->required, path));
}

/* How to save a directory. */
struct save_mode {
    bool whole;    /* everything, not only changes */
    bool opaque;   /* it hides what lower layers have in it */
    bool excluded; /* only what is required in spite of an exclusion; the rest is as in the image */
    bool moved;    /* it may have had another path, which the times of its files don't show */
};

static bool has_mark(int upper_directory, const char *name, const char *mark, const char *value)
{
    CLEANUP(free_ptr)
    char *object = text_format("/proc/self/fd/%d/%s", upper_directory, name);
    char found[8];
    ssize_t n = lgetxattr(object, mark, found, sizeof found);

    /* ERANGE: the attribute exists but is longer than the buffer, like the path in a redirect. */
    if (n < 0)
        return errno == ERANGE && !value;
    return !value || ((size_t)n == strlen(value) && memcmp(found, value, (size_t)n) == 0);
}

static bool is_unchanged_since_setup(const struct save *save, int upper_directory, const char *name)
{
    struct statx st;

    return name_stat(upper_directory, name, &st) == 0 && period_has_change(&save->setup, &st);
}

/* Everything below an opaque directory is opaque too: in the target, a lower layer may have
 * something there. */
static struct save_mode read_mode_below(const struct save *save, struct save_mode mode,
                                        int upper_directory, const char *name)
{
    /* The runtime has made this directory, and does the same in the target. */
    if (!mode.whole && !mode.moved && is_unchanged_since_setup(save, upper_directory, name) &&
        !has_mark(upper_directory, name, save->redirect_name, NULL))
        return mode;
    /* A redirect marks a renamed directory. Its files are in a lower layer under the old name, so
     * the upper layer does not list them. */
    if (!mode.whole && has_mark(upper_directory, name, save->redirect_name, NULL))
        mode.whole = mode.opaque = true;
    else if (!mode.whole && has_mark(upper_directory, name, save->opaque_name, "y"))
        mode.opaque = true;
    /* A directory with an origin is one of a lower layer, which can't move without a redirect. */
    mode.moved = mode.moved || mode.opaque || mode.whole ||
                 !has_mark(upper_directory, name, save->origin_name, NULL);
    /* A restore removes from an opaque directory what the archive lacks. That would include the
     * image's versions of the excluded files. */
    mode.opaque &= !mode.excluded;
    return mode;
}

struct level {
    int upper, merged; /* the open directory in both views; upper is -1 when all of it is saved */
    const char *path;
    struct save_mode mode;
};

struct subdirectory {
    bool enter;
    struct save_mode mode;
};

static bool belongs_to_runtime(const struct save *save, const struct level *level, const char *name,
                               const char *path)
{
    return level->upper >= 0 && !level->mode.moved && !json_object_get(save->required, path) &&
           period_has_all_changes(&save->setup, level->upper, name);
}

static int save_directory_entry(struct save *save, const struct level *level, const char *name,
                                struct subdirectory *ret_below, struct error *error)
{
    CLEANUP(free_ptr) char *path = path_join(level->path, name);
    struct save_mode mode = level->mode;
    struct statx st;
    int r;

    if (is_left_out(save, path, &mode.excluded) || belongs_to_runtime(save, level, name, path))
        return 0;
    r = name_stat(level->merged, name, &st);
    if (r == -ENOENT && level->upper >= 0) /* a whiteout: it hides a file of a lower layer */
        return rootfs_writer_whiteout(&save->writer, path, error);
    if (r < 0)
        return rootfs_save_error(error, r, path);
    /* The contents of another mount are not part of this file system. Only its mount point is.
     * The target's runtime makes those for single files itself, but none in a new tmpfs. */
    if (st.stx_mnt_id != save->mount && save->upper >= 0 && !S_ISDIR(st.stx_mode))
        return 0;
    if (st.stx_mnt_id != save->mount)
        return rootfs_writer_mount_point(&save->writer, path, S_ISDIR(st.stx_mode), error);
    if (save->without_user && !S_ISDIR(st.stx_mode) && st.stx_uid == *save->without_user)
        return 0;
    if (!path_is_valid(path))
        return rootfs_save_error(error, ENAMETOOLONG, path);
    if (S_ISDIR(st.stx_mode)) {
        ret_below->enter = true;
        ret_below->mode = read_mode_below(save, mode, level->upper, name);
    }
    return rootfs_writer_add(&save->writer, level->merged, name, path, &st, ret_below->mode.opaque,
                             error);
}

static int save_directory_entries(struct save *save, const char *path, struct save_mode mode,
                                  struct name_list *list, struct subdirectory **ret_below,
                                  struct error *error)
{
    CLEANUP(close_fd) int merged = path_open_directory(save->merged, path);
    CLEANUP(close_fd) int upper = mode.whole ? -1 : path_open_directory(save->upper, path);
    struct level level = {.upper = upper, .merged = merged, .path = path, .mode = mode};
    int r = merged < 0 ? merged : 0;

    if (r == 0 && !mode.whole && upper < 0)
        r = upper;
    if (r == 0)
        r = name_list_read(mode.whole ? merged : upper, list);
    if (r < 0)
        return rootfs_save_error(error, r, path);
    *ret_below = allocate(list->count * sizeof **ret_below);
    for (size_t i = 0; r == 0 && i < list->count; i++)
        r = save_directory_entry(save, &level, list->names[i], &(*ret_below)[i], error);
    return r;
}

/* Closes each directory before it enters those below, so that a deep tree can't exhaust the
 * descriptors. */
static int save_directory(struct save *save, const char *path, struct save_mode mode,
                          struct error *error)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    CLEANUP(free_ptr) struct subdirectory *below = NULL;
    int r = save_directory_entries(save, path, mode, &list, &below, error);

    for (size_t i = 0; r == 0 && i < list.count; i++) {
        if (below[i].enter) {
            CLEANUP(free_ptr) char *child = path_join(path, list.names[i]);

            r = save_directory(save, child, below[i].mode, error);
        }
    }
    return r;
}

static bool has_missing_hard_links(const struct rootfs_writer *writer)
{
    for (size_t i = 0; i < writer->group_count; i++) {
        if (writer->groups[i].seen < writer->groups[i].links)
            return true;
    }
    return false;
}

static bool exists_in_upper(const struct save *save, const char *path)
{
    CLEANUP(free_ptr) char *parent = path_parent(path);
    CLEANUP(close_fd) int directory = path_open_directory(save->upper, parent);
    struct statx st;

    return directory >= 0 && name_stat(directory, path_name(path), &st) == 0;
}

/* Adds its directory too, unless that was saved already: the new link would change the directory's
 * times in the target. */
static int add_other_link(struct save *save, int directory, const char *parent, bool excluded,
                          const char *name, const struct statx *st, struct error *error)
{
    CLEANUP(free_ptr) char *path = path_join(parent, name);
    struct statx directory_st;
    int r;

    if (is_left_out(save, path, &excluded) || rootfs_writer_has_linked(&save->writer, path) ||
        (!rootfs_writer_group(&save->writer, st) && exists_in_upper(save, path)))
        return 0;
    r = name_stat(directory, ".", &directory_st);
    if (r < 0)
        return rootfs_save_error(error, r, parent);
    if (*parent && !exists_in_upper(save, parent))
        r = rootfs_writer_add(&save->writer, directory, ".", parent, &directory_st, false, error);
    if (r == 0)
        r = rootfs_writer_add(&save->writer, directory, name, path, st, false, error);
    return r;
}

/* Returns whether the file may have a hard link that is not in the upper layer. An inode that
 * changed after the upper layer was created was not changed in the image. */
static bool may_have_other_link(const struct save *save, const struct statx *st)
{
    return S_ISREG(st->stx_mode) && (rootfs_writer_group(&save->writer, st) ||
                                     (save->indexed && st->stx_ctime.tv_sec >= save->since));
}

/*
 * With index=on, all hard links of a lower layer's file change together, but only the name that was
 * used for the change is in the upper layer; none is if that name was removed since. The others can
 * only be found by a search of the whole tree.
 */
static int find_other_links(struct save *save, const char *path, bool excluded, struct error *error)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    CLEANUP(close_fd) int directory = path_open_directory(save->merged, path);
    CLEANUP(free_ptr) bool *enter = NULL;
    int r = directory < 0 ? directory : name_list_read(directory, &list);

    if (r < 0)
        return rootfs_save_error(error, r, path);
    enter = allocate(list.count * sizeof *enter);
    for (size_t i = 0; r == 0 && i < list.count; i++) {
        struct statx st;

        if (name_stat(directory, list.names[i], &st) < 0 || st.stx_mnt_id != save->mount)
            continue;
        enter[i] = S_ISDIR(st.stx_mode);
        if (may_have_other_link(save, &st))
            r = add_other_link(save, directory, path, excluded, list.names[i], &st, error);
    }
    /* Closed before the recursion, so that a deep tree can't exhaust the descriptors. */
    close_fd(&directory);
    for (size_t i = 0; r == 0 && i < list.count; i++) {
        CLEANUP(free_ptr) char *child = path_join(path, list.names[i]);
        bool below = excluded;

        if (enter[i] && !is_left_out(save, child, &below))
            r = find_other_links(save, child, below, error);
    }
    return r;
}

static int save_all(struct save *save, int archive_fd, const char *kind,
                    const struct rootfs_ids *ids, struct rootfs_summary *ret, struct error *error)
{
    struct save_mode mode = {.whole = save->upper < 0};
    struct statx st;
    int r = name_stat(save->merged, ".", &st);

    if (r < 0)
        return rootfs_save_error(error, r, "");
    save->mount = st.stx_mnt_id;
    r = rootfs_writer_open(&save->writer, archive_fd, kind, save->merged, ids, error);
    save->writer.large = save->large;
    if (r == 0)
        r = save_directory(save, "", mode, error);
    /* This search reads every directory of the image, so it runs only if it can find something. */
    if (r == 0 && save->upper >= 0 && (save->indexed || has_missing_hard_links(&save->writer)))
        r = find_other_links(save, "", false, error);
    if (r == 0)
        r = rootfs_writer_close(&save->writer, error);
    if (r == 0 && ret)
        *ret = save->writer.summary;
    rootfs_writer_done(&save->writer);
    return r;
}

static int64_t read_creation_time(int directory)
{
    struct statx st;

    /* Without a creation time, every file counts as possibly changed (may_have_other_link()). */
    if (statx(directory, "", AT_EMPTY_PATH, STATX_BTIME, &st) < 0 || !(st.stx_mask & STATX_BTIME))
        return INT64_MIN;
    return st.stx_btime.tv_sec;
}

int rootfs_save(const struct rootfs_source *source, int archive_fd, struct rootfs_summary *ret,
                struct error *error)
{
    /* An overlay that was mounted in a user namespace can't write "trusted." attributes. With the
     * option userxattr it uses "user." instead. */
    bool user = source->user_attributes;
    struct save save = {
        .upper = source->upper,
        .merged = source->merged,
        .indexed = source->indexed,
        .since = read_creation_time(source->upper),
        .opaque_name = user ? "user.overlay.opaque" : "trusted.overlay.opaque",
        .redirect_name = user ? "user.overlay.redirect" : "trusted.overlay.redirect",
        .origin_name = user ? "user.overlay.origin" : "trusted.overlay.origin",
        .setup = source->setup,
        .exclusions = source->exclusions,
        .required = source->required,
        .large = source->large,
    };

    return save_all(&save, archive_fd, ROOT_OF_OVERLAY, &source->ids, ret, error);
}

int tree_save(const struct tree_source *source, int archive_fd, struct rootfs_summary *ret,
              struct error *error)
{
    struct save save = {.upper = -1,
                        .merged = source->directory,
                        .exclusions = source->exclusions,
                        .without_user = source->without_user,
                        .large = source->large};

    return save_all(&save, archive_fd, ROOT_OF_TREE, &source->ids, ret, error);
}
