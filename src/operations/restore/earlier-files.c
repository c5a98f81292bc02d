/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/restore/earlier-files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file-kinds.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/store/kept-names.h"
#include "host/files/path.h"
#include "host/files/target.h"
#include "operations/restore/temporary-files.h"

enum { PIECE = 64 << 10 };

struct comparison {
    const struct restore *restore;
    const struct temporary_files *own;
    struct earlier_files *earlier;
    int64_t end; /* of the last earlier workload, in nanoseconds since 1970 */
    struct rootfs_reader reader;
    json_t *saved;     /* the own paths in the archive, with all below them; true for directories */
    json_t *databases; /* own paths below which a file was moved that is open for writing */
};

/* In nanoseconds since 1970. */
static int64_t modification_date(const struct stat *st)
{
    return (int64_t)st->st_mtim.tv_sec * 1000000000 + st->st_mtim.tv_nsec;
}

/* Returns when the workload has ended if it is an earlier copy or the source that continued, or
 * else 0. -1: a new start of the same command runs, to which the files may belong by now. */
static int64_t read_end_of_relative(const struct restore *restore, const char *name)
{
    const char *state = restore->options->state;
    CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;
    CLEANUP(free_ptr) char *path = workload_path(state, name, "exit.json");
    struct stat st;

    if (workload_load(state, name, &workload, NULL) < 0 ||
        !json_equal(workload.command, restore->saved->command) ||
        text_equal(workload.saved, restore->reference))
        return 0;
    if (stat(path, &st) == 0)
        return modification_date(&st);
    return !workload.snapshot && workload_alive(state, name) ? -1 : 0;
}

static int64_t find_last_end(const struct restore *restore)
{
    char **names = NULL;
    int64_t last = 0;

    if (workload_names(restore->options->state, &names, NULL) < 0)
        return 0;
    for (char **name = names; *name; name++) {
        int64_t end = last < 0 ? last : read_end_of_relative(restore, *name);

        last = end < 0 || end > last ? end : last;
        free(*name);
    }
    free(names);
    return last;
}

static bool is_from_earlier_workload(const struct comparison *comparison, const struct stat *st)
{
    return modification_date(st) <= comparison->end;
}

/* Returns the own path that `path` is or lies in, or NULL. Neither has a leading slash. */
static const char *find_own_path(const struct comparison *comparison, const char *path)
{
    CLEANUP(free_ptr) char *whole = text_format("/%s", path);
    const char *found = temporary_files_find(comparison->own, whole);

    return found ? found + 1 : NULL;
}

/* Compares a part of a file with `data`, or with zeros if that is NULL. */
static bool part_equals(int fd, int64_t offset, int64_t end, const char *data)
{
    static const char zeros[PIECE];
    char piece[PIECE];

    for (const int64_t start = offset; offset < end;) {
        ssize_t n;

        if (!data)
            offset = lseek(fd, offset, SEEK_DATA);
        if (offset < 0 || offset >= end)
            return offset >= end || errno == ENXIO;
        n = pread(fd, piece, (size_t)(end - offset < PIECE ? end - offset : PIECE), offset);
        if (n <= 0 || memcmp(piece, data ? data + (offset - start) : zeros, (size_t)n) != 0)
            return false;
        offset += n;
    }
    return true;
}

/* Returns 1 if the file does not begin with the contents of the entry, and 0 if it does. */
static int compare_saved_contents(struct rootfs_reader *reader, const struct rootfs_entry *entry,
                                  int fd, struct error *error)
{
    int64_t compared = 0, offset;
    const void *data;
    size_t length;
    int r;

    while ((r = rootfs_reader_data(reader, entry, &data, &length, &offset, error)) > 0) {
        if (!part_equals(fd, compared, offset, NULL) ||
            !part_equals(fd, offset, offset + (int64_t)length, data))
            return 1;
        compared = offset + (int64_t)length;
    }
    return r < 0 ? r : !part_equals(fd, compared, entry->size, NULL);
}

static const struct criu_file *find_opened(const struct comparison *comparison, const char *path)
{
    CLEANUP(free_ptr) char *whole = text_format("/%s", path);

    return criu_files_find(comparison->own->opened, comparison->own->opened_count, whole);
}

static int compare_saved_file(struct comparison *comparison, const struct rootfs_entry *entry,
                              int directory, const struct stat *st, struct error *error)
{
    const struct criu_file *file = find_opened(comparison, entry->path);
    CLEANUP(close_fd) int fd = -1;

    if (file && (file->appended || (file->output && comparison->restore->append_output)))
        return 0;
    if (st->st_size < entry->size ||
        (st->st_size > entry->size && (file || !file_may_be_log(entry->path))))
        return 1;
    fd = name_open_file(directory, path_name(entry->path));
    return fd < 0 ? 0 : compare_saved_contents(&comparison->reader, entry, fd, error);
}

/* Returns 1 if the object in `directory` is not what the entry has, and 0 if it is. */
static int compare_saved_entry(struct comparison *comparison, const struct rootfs_entry *entry,
                               int directory, const struct stat *st, struct error *error)
{
    char target[PATH_MAX] = "";

    if (entry->kind == ENTRY_HARD_LINK)
        return json_object_get(comparison->earlier->moved, entry->target) != NULL;
    if (!is_from_earlier_workload(comparison, st))
        return 0;
    if ((st->st_mode & S_IFMT) != (entry->mode & S_IFMT))
        return 1;
    if (entry->kind == ENTRY_SYMLINK)
        return readlinkat(directory, path_name(entry->path), target, sizeof target - 1) > 0 &&
               !text_equal(target, entry->target);
    return entry->kind == ENTRY_FILE ? compare_saved_file(comparison, entry, directory, st, error)
                                     : 0;
}

static int rename_beneath(int root, const char *from, const char *to)
{
    CLEANUP(close_fd) int source = kept_file_open_parent(root, from);
    CLEANUP(close_fd) int target = kept_file_open_parent(root, to);

    if (source < 0 || target < 0)
        return source < 0 ? source : target;
    return renameat2(source, path_name(from), target, path_name(to), RENAME_NOREPLACE) < 0 ? -errno
                                                                                           : 0;
}

/* Creates the directories above `path`, from the one that has its first `length` bytes. */
static int create_parents_beneath(int root, const char *path, size_t length)
{
    CLEANUP(free_ptr) char *above = text_copy(path);

    for (char *slash = above + length; slash; slash = strchr(slash + 1, '/')) {
        CLEANUP(close_fd) int directory = -1;

        *slash = 0;
        directory = kept_file_open_parent(root, above);
        if (directory < 0)
            return directory;
        if (mkdirat(directory, path_name(above), 0700) < 0 && errno != EEXIST)
            return -errno;
        *slash = '/';
    }
    return 0;
}

static int move_aside(struct comparison *comparison, const char *path, struct error *error)
{
    struct earlier_files *earlier = comparison->earlier;
    CLEANUP(free_ptr) char *parent = path_parent(find_own_path(comparison, path)), *to = NULL;
    const char *aside = json_string_value(json_object_get(earlier->directories, parent));
    uint64_t random;
    int r;

    if (!aside && getrandom(&random, sizeof random, 0) < 0)
        return rootfs_apply_error(error, errno, path);
    if (!aside) {
        json_t *name = json_sprintf("%s/stasis-earlier.%016jx", parent, (uintmax_t)random);

        (void)json_object_set_new(earlier->directories, parent, name);
        aside = json_string_value(name);
    }
    to = text_format("%s%s", aside, path + strlen(parent));
    r = create_parents_beneath(earlier->root, to, strlen(aside));
    if (r == 0)
        r = rename_beneath(earlier->root, path, to);
    if (r < 0)
        return rootfs_apply_error(error, -r, path);
    (void)json_object_set_new_nocheck(earlier->moved, path, json_string_nocheck(to));
    return 0;
}

static int move_if_changed(struct comparison *comparison, const struct rootfs_entry *entry,
                           struct error *error)
{
    const char *own = find_own_path(comparison, entry->path);
    CLEANUP(close_fd)
    int directory = own ? kept_file_open_parent(comparison->earlier->root, entry->path) : -1;
    const struct criu_file *file = find_opened(comparison, entry->path);
    struct stat st;
    int r;

    if (directory < 0)
        return 0;
    (void)json_object_set_new_nocheck(comparison->saved, entry->path,
                                      json_boolean(entry->kind == ENTRY_DIRECTORY));
    if (fstatat(directory, path_name(entry->path), &st, AT_SYMLINK_NOFOLLOW) < 0)
        return 0;
    r = compare_saved_entry(comparison, entry, directory, &st, error);
    if (r <= 0)
        return r;
    if (file && file->written)
        (void)json_object_set_new(comparison->databases, own, json_true());
    return move_aside(comparison, entry->path, error);
}

/* New files normally stay, because they may be results. But a program that gets its older data
 * back must not find the newer journal beside it. */
static int move_newer_files(struct comparison *comparison, const char *path, struct error *error)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    CLEANUP(close_fd) int directory = -1;
    int r = 0;

    if (!json_object_get(comparison->databases, find_own_path(comparison, path)))
        return 0;
    directory = file_open_beneath(comparison->earlier->root, path, O_RDONLY | O_DIRECTORY, 0);
    if (directory < 0 || name_list_read(directory, &list) < 0)
        return 0;
    for (size_t i = 0; r == 0 && i < list.count; i++) {
        CLEANUP(free_ptr) char *below = path_join(path, list.names[i]);
        struct stat st;

        /* Such a link belongs to a snapshot. */
        if (!json_object_get(comparison->saved, below) &&
            !text_starts_with(list.names[i], KEPT_NAME_PREFIX) &&
            fstatat(directory, list.names[i], &st, AT_SYMLINK_NOFOLLOW) == 0 &&
            is_from_earlier_workload(comparison, &st))
            r = move_aside(comparison, below, error);
    }
    return r;
}

int earlier_files_move(struct temporary_files *own, const struct restore *restore,
                       struct error *error)
{
    static const struct rootfs_apply_options as_saved;
    json_auto_t *saved = json_object(), *databases = json_object();
    struct comparison comparison = {.restore = restore,
                                    .own = own,
                                    .earlier = &own->earlier,
                                    .saved = saved,
                                    .databases = databases};
    CLEANUP(impersonation_end) struct impersonation impersonation = IMPERSONATION_INIT;
    struct rootfs_entry entry;
    const char *path;
    json_t *is_directory;
    int r;

    if (own->claims >= 0 && !restore->any_files)
        comparison.end = find_last_end(restore);
    if (comparison.end <= 0)
        return 0;
    r = restore_act_as_creator(restore, &impersonation, error);
    if (r < 0)
        return r;
    own->earlier = (struct earlier_files){restore->present.root, json_object(), json_object()};
    r = rootfs_reader_open(&comparison.reader, own->archive, ROOT_OF_TREE, &as_saved, error);
    while (r == 0 && (r = rootfs_reader_next(&comparison.reader, &entry, error)) > 0)
        r = move_if_changed(&comparison, &entry, error);
    rootfs_reader_done(&comparison.reader);
    json_object_foreach(saved, path, is_directory)
    {
        if (r == 0 && json_is_true(is_directory))
            r = move_newer_files(&comparison, path, error);
    }
    return r < 0 ? error_wrap(error, r, "Can't move the files of an earlier copy aside") : 0;
}

static void remove_empty_parents(int root, const char *path)
{
    CLEANUP(free_ptr) char *above = text_copy(path);

    for (char *slash; (slash = strrchr(above, '/'));) {
        CLEANUP(close_fd) int directory = -1;

        *slash = 0;
        directory = kept_file_open_parent(root, above);
        /* This ends at the latest in the directory to which the file has returned. */
        if (directory < 0 || unlinkat(directory, path_name(above), AT_REMOVEDIR) < 0)
            return;
    }
}

void earlier_files_move_back(const struct earlier_files *earlier)
{
    const char *path;
    json_t *to;

    json_object_foreach(earlier->moved, path, to)
    {
        if (rename_beneath(earlier->root, json_string_value(to), path) == 0)
            remove_empty_parents(earlier->root, json_string_value(to));
    }
}

void earlier_files_report(const struct earlier_files *earlier, struct reporter *reporter)
{
    const char *parent;
    json_t *aside;

    json_object_foreach(earlier->directories, parent, aside)
    {
        reporter_notef(reporter,
                       "An earlier run has changed temporary files in /%s. The copy has those of "
                       "the snapshot, and the changed ones are in /%s [files-reset]",
                       parent, json_string_value(aside));
    }
}

void earlier_files_done(struct earlier_files *earlier)
{
    json_decref(earlier->directories);
    json_decref(earlier->moved);
    *earlier = (struct earlier_files){0};
}
