/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/lookups.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/compare/compare.h"
#include "host/compare/read-list.h"
#include "host/files/path.h"
#include "host/state/exemptions.h"
#include "host/state/file-digests.h"

enum { LINKS_MAXIMUM = 40 }; /* as in path_resolution(7) */

/* A call that changes a file may wait for the journal or a processor before it returns. */
#define CALL_NSEC INT64_C(100000000)

static int64_t read_date_nsec(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec * 1000000000 + now.tv_nsec;
}

void lookups_begin_call(struct lookups *lookups, uint64_t task, uint64_t time_nsec)
{
    lookups->task = task;
    lookups->now = read_date_nsec() - ((int64_t)clock_now_usec() * 1000 - (int64_t)time_nsec);
}

static int64_t convert_file_time(struct statx_timestamp time)
{
    return time.tv_sec < 0 || time.tv_sec > UINT32_MAX ? 0
                                                       : time.tv_sec * 1000000000 + time.tv_nsec;
}

struct lookups lookups_new(int root, const struct mount_choice *choice)
{
    /* Pages of this array that stay unused cost nothing. */
    return (struct lookups){.root = root,
                            .choice = *choice,
                            .all = allocate(READ_PATHS_MAXIMUM * sizeof(struct lookup *)),
                            .indexes = json_object(),
                            .budget = {.whole_bytes = READ_WHOLE_BYTES, .samples = READ_SAMPLES},
                            .since = read_date_nsec(),
                            .now = read_date_nsec()};
}

void lookups_done(struct lookups *lookups)
{
    for (size_t i = 0; i < lookups->count; i++) {
        struct lookup *lookup = lookups->all[i];

        free(lookup->path);
        free(lookup->opened);
        free(lookup->target);
        json_decref(lookup->names);
        json_decref(lookup->late_names);
        json_decref(lookup->stamp);
        json_decref(lookup->contents);
        free(lookup);
    }
    free((void *)lookups->all);
    free((void *)lookups->modules);
    json_decref(lookups->indexes);
    error_done(&lookups->problem);
    *lookups = (struct lookups){0};
}

static void report_unreadable_path(struct lookups *lookups, const struct lookup *lookup, int result)
{
    if (lookup->is_watched && !lookups->problem.code)
        (void)error_set(&lookups->problem, "reads-unknown", result,
                        "Root can't read %s, which the start has used", lookup->path);
}

/* Whether it may have changed since the call. A time in the future is from another clock. */
static bool has_changed_since_call(const struct lookups *lookups, const struct lookup *lookup)
{
    const int64_t latest = read_date_nsec() + LOOKUP_TICK_NSEC;

    return (lookup->modified > lookups->now - LOOKUP_TICK_NSEC && lookup->modified < latest) ||
           (lookup->changed > lookups->now && lookup->changed < latest);
}

/* Returns a descriptor with O_PATH, or a negative errno. */
static int examine_path(struct lookups *lookups, struct lookup *lookup)
{
    int fd = file_open_beneath(lookups->root, lookup->path[1] ? lookup->path + 1 : ".",
                               O_PATH | O_NOFOLLOW, 0);
    struct statx st = {0};

    if (fd >= 0 && statx(fd, "", AT_EMPTY_PATH, STATX_BASIC_STATS | STATX_BTIME, &st) < 0)
        report_unreadable_path(lookups, lookup, -errno);
    if (fd < 0 && fd != -ENOENT && fd != -ENOTDIR && fd != -ELOOP && fd != -ENAMETOOLONG)
        report_unreadable_path(lookups, lookup, fd);
    lookup->mode = st.stx_mode;
    lookup->owner = st.stx_uid;
    lookup->group = st.stx_gid;
    lookup->bytes = st.stx_size;
    lookup->modified = convert_file_time(st.stx_mtime);
    lookup->changed = convert_file_time(st.stx_ctime);
    lookup->born = st.stx_mask & STATX_BTIME ? convert_file_time(st.stx_btime) : 0;
    free(STEAL_PTR(lookup->target));
    if (S_ISLNK(lookup->mode)) {
        char target[PATH_MAX];
        const ssize_t length = readlinkat(fd, "", target, sizeof target);

        lookup->target = text_format("%.*s", length < 0 ? 0 : (int)length, target);
    }
    return fd;
}

static void examine_path_again(struct lookups *lookups, struct lookup *lookup)
{
    int fd = examine_path(lookups, lookup);

    close_fd(&fd);
}

struct lookup *lookups_find(const struct lookups *lookups, const char *path)
{
    const json_t *index = json_object_get(lookups->indexes, path);

    return index ? lookups->all[json_integer_value(index)] : NULL;
}

/* The links of the kernel's file systems would lead elsewhere for this process. */
static bool is_path_of_kernel(const struct lookups *lookups, const char *path)
{
    return path_is_within(path, "/proc") || path_is_within(path, "/sys") ||
           (path_is_within(path, "/dev") &&
            !(lookups->choice.shm && path_is_within(path, "/dev/shm")));
}

/* What exists is looked at only once, so a later change by another program is a difference. */
static struct lookup *add_lookup(struct lookups *lookups, const char *path)
{
    struct lookup *lookup = lookups_find(lookups, path);

    if (!lookup && lookups->count == READ_PATHS_MAXIMUM) {
        (void)error_set(&lookups->problem, "reads-unknown", 0,
                        "The start has used more than %d paths", READ_PATHS_MAXIMUM);
        return NULL;
    }
    if (!lookup) {
        const struct mount *mount = mount_table_find_path(lookups->choice.mounts, path);

        lookup = allocate(sizeof *lookup);
        lookup->path = text_copy(path);
        lookup->index = (uint32_t)lookups->count;
        lookup->is_watched = !is_path_of_kernel(lookups, path) &&
                             !exemption_find(EXEMPT_BYTECODE, path) &&
                             (!mount || mount_choice_includes(&lookups->choice, mount));
        (void)json_object_set_new_nocheck(lookups->indexes, path,
                                          json_integer((json_int_t)lookups->count));
        lookups->all[lookups->count++] = lookup;
    }
    if (!lookup->mode && !is_path_of_kernel(lookups, path))
        examine_path_again(lookups, lookup);
    return lookup;
}

/* Returns the path that a step leads to, without regard to links. This runs for each part of
 * each path of a start, for which text_format() is too slow. */
static char *append_path_part(const char *path, const char *part, size_t length)
{
    const char *slash = strrchr(path, '/');
    const size_t before = path[1] ? strlen(path) : 0;
    char *next, *end;

    if (length == 2 && text_starts_with(part, ".."))
        return text_format("%.*s", slash == path ? 1 : (int)(slash - path), path);
    if (length == 1 && *part == '.')
        return text_copy(path);
    next = allocate(before + length + 2);
    end = mempcpy(next, path, before);
    *end = '/';
    memcpy(end + 1, part, length);
    return next;
}

/* A link of another program that is newer than the call may have had another target. Without one,
 * nothing matches it. */
static void note_link(struct lookups *lookups, struct lookup *link)
{
    if (link->uses)
        return;
    link->uses = LOOKUP_FOUND;
    if (link->changed > lookups->now && has_changed_since_call(lookups, link))
        link->uses |= LOOKUP_MISSED;
}

/* All paths of the kernel share a few lookups, because those in /proc are new for each process. */
static const char *find_folder_of_kernel(const char *path)
{
    return path_is_within(path, "/proc") ? "/proc" : path_is_within(path, "/sys") ? "/sys" : NULL;
}

struct lookup *lookups_resolve(struct lookups *lookups, const char *directory, const char *path,
                               bool follows)
{
    CLEANUP(free_ptr) char *reached = text_copy(*path == '/' ? "/" : directory);
    CLEANUP(free_ptr) char *rest = text_copy(path);
    struct lookup *lookup = NULL;
    bool has_own_link = false; /* which says nothing to the user */
    unsigned links = 0;

    for (const char *part = rest; *(part += strspn(part, "/"));) {
        const size_t length = strcspn(part, "/");
        CLEANUP(free_ptr) char *next = append_path_part(reached, part, length);

        if (find_folder_of_kernel(next))
            return add_lookup(lookups, find_folder_of_kernel(next));
        part += length;
        lookup = add_lookup(lookups, next);
        if (!lookup)
            return NULL;
        if (lookup->target && (*part || follows) && ++links <= LINKS_MAXIMUM) {
            CLEANUP(free_ptr) char *before = rest;

            note_link(lookups, lookup);
            has_own_link |= (lookup->uses & LOOKUP_OWN) != 0;
            part = rest = text_format("%s%s", lookup->target, part);
            if (*rest == '/')
                memcpy(reached, "/", sizeof "/");
            lookup = NULL;
        } else if (!S_ISDIR(lookup->mode) && strstr(part, "/..")) {
            return lookup; /* the kernel has stopped here */
        } else {
            free(reached);
            reached = STEAL_PTR(next);
        }
    }
    if (!lookup)
        lookup = add_lookup(lookups, reached);
    if (lookup && links > 0 && !has_own_link && !lookup->opened && !(lookup->uses & LOOKUP_READ))
        lookup->opened = *path == '/' ? text_copy(path) : path_join(directory, path);
    return lookup;
}

/* The start does not wait for this process, so large files get only a few samples here. The
 * checkpoint reads more of those that count. */
static json_t *take_contents(struct lookups *lookups, struct lookup *lookup, int handle)
{
    const bool is_large = lookup->bytes > READ_SMALL_BYTES && !text_ends_with(lookup->path, ".py");
    CLEANUP(close_fd) int fd = S_ISREG(lookup->mode) ? file_reopen(handle) : -ENOENT;
    json_auto_t *contents = json_object();

    if (fd == -EACCES || fd == -EPERM)
        report_unreadable_path(lookups, lookup, fd);
    if (fd < 0)
        return read_file_unknown();
    (void)json_object_set_new(contents, "stamp", file_describe_stamp(fd, lookup->path));
    if (fingerprint_take(contents, fd, is_large, &lookups->budget) < 0)
        return read_file_unknown();
    return json_incref(contents);
}

json_t *lookups_renew(struct lookups *lookups, struct lookup *lookup, bool hashes)
{
    CLEANUP(close_fd) int handle = examine_path(lookups, lookup);

    return hashes && S_ISREG(lookup->mode) ? take_contents(lookups, lookup, handle) : json_object();
}

/* The file may be written while it is hashed, so its times are read again afterwards. */
json_t *lookups_hash_unchanged(struct lookups *lookups, struct lookup *lookup)
{
    const struct lookup before = *lookup;
    json_auto_t *contents = lookups_renew(lookups, lookup, true);

    examine_path_again(lookups, lookup);
    if (S_ISREG(lookup->mode) && lookup->modified == before.modified &&
        lookup->bytes == before.bytes && lookup->born == before.born)
        return json_incref(contents);
    /* So that the next call does not take the new times for those that the start has seen. */
    lookup->modified = before.modified - 1;
    return read_file_unknown();
}

/* A task that finds what it has missed before has waited for another program to create it. */
static void forget_own_miss(const struct lookups *lookups, struct lookup *lookup)
{
    if (lookup->missed_by == lookups->task && !(lookup->uses & LOOKUP_OWN))
        lookup->uses &= ~(unsigned)LOOKUP_MISSED;
}

/* A server imports thousands of modules, mostly without reading their sources, so these wait for
 * lookups_hash_modules(). */
static void note_read(struct lookups *lookups, struct lookup *lookup)
{
    if (lookup->uses & LOOKUP_OWN)
        lookup->uses |= LOOKUP_READ_BACK;
    if (lookup->uses & (LOOKUP_OWN | LOOKUP_READ))
        return;
    forget_own_miss(lookups, lookup);
    lookup->uses |= LOOKUP_READ;
    lookups->has_read_inventory |= text_ends_with(lookup->path, ".dist-info/RECORD");
    if (++lookups->read_files > READ_FILES_MAXIMUM)
        (void)error_set(&lookups->problem, "reads-unknown", 0,
                        "The start has read more than %d files", READ_FILES_MAXIMUM);
    examine_path_again(lookups, lookup);
    if (!lookup->mode || has_changed_since_call(lookups, lookup)) {
        lookup->contents = read_file_unknown();
        lookup->doubted = lookups->now;
    } else if (text_ends_with(lookup->path, ".py") &&
               ARRAY_GROW(lookups->modules, lookups->module_count) == 0) {
        lookups->modules[lookups->module_count++] = lookup;
    } else {
        lookup->contents = lookups_hash_unchanged(lookups, lookup);
    }
}

/* Whether the call that is handled may have given a file this time. */
static bool is_time_of_call(int64_t time, int64_t call)
{
    return time > call - CALL_NSEC && time <= call;
}

/* On an overlay, a change also gives all folders above it new times. */
static void note_touch(const struct lookups *lookups, const struct lookup *changed)
{
    CLEANUP(free_ptr) char *path = text_copy(changed->path);

    for (char *end = path + strlen(path); end; end = strrchr(path, '/')) {
        struct lookup *lookup;

        *end = 0;
        lookup = lookups_find(lookups, *path ? path : "/");
        if (!lookup)
            continue;
        lookup->touched = lookups->now;
        if (is_time_of_call(lookup->unexplained, lookups->now))
            lookup->unexplained = 0;
    }
}

/* As root, SQLite sets the owner of its write-ahead log right after it has opened it. If nothing
 * else is new about the file, its contents are still those that the start has read. */
void lookups_note_status(struct lookups *lookups, struct lookup *lookup)
{
    CLEANUP(close_fd)
    int fd = file_open_in_root(lookups->root, lookup->path, O_PATH | O_NOFOLLOW, 0);
    struct stat st;

    note_touch(lookups, lookup);
    if (lookup->mode && fd >= 0 && fstat(fd, &st) == 0)
        lookup->mode = (lookup->mode & S_IFMT) | (st.st_mode & ALLPERMS);
    if (lookup->doubted && lookup->mode && lookup->modified <= lookup->doubted - LOOKUP_TICK_NSEC &&
        is_time_of_call(lookup->changed, lookups->now)) {
        json_decref(lookup->contents);
        lookup->contents = lookups_hash_unchanged(lookups, lookup);
        lookup->doubted = 0;
    }
}

void lookups_hash_modules(struct lookups *lookups, uint64_t until_usec)
{
    while (lookups->hashed_modules < lookups->module_count) {
        struct lookup *module = lookups->modules[lookups->hashed_modules++];

        if (!module->contents)
            module->contents = lookups_hash_unchanged(lookups, module);
        if (clock_now_usec() >= until_usec)
            return;
    }
}

/* The cause may also be a folder above it. */
static void note_denial(const struct lookups *lookups, struct lookup *lookup)
{
    CLEANUP(free_ptr) char *path = text_copy(lookup->path);

    lookup->uses |= LOOKUP_DENIED;
    for (char *slash; (slash = strrchr(path, '/')) > path;) {
        struct lookup *folder;

        *slash = 0;
        folder = lookups_find(lookups, path);
        if (folder && folder->mode && !(folder->mode & S_IXOTH))
            folder->uses |= LOOKUP_DENIED | LOOKUP_FOUND;
    }
}

bool lookups_need_only_existence(const struct lookups *lookups, const struct lookup *lookup)
{
    return lookups->has_read_inventory && exemption_find(EXEMPT_INSTALLED, lookup->path) &&
           !(lookups->has_distant_bytecode && text_ends_with(lookup->path, ".py"));
}

/* Python has looked at DIR/NAME.py, and reads DIR/__pycache__/NAME.TAG.pyc in its stead. */
void lookups_note_bytecode(struct lookups *lookups, const char *directory, const char *path)
{
    const char *name = path_name(path);
    const int length = (int)strcspn(name, ".");
    CLEANUP(free_ptr) char *parent = path_parent(path), *source = NULL;
    struct lookup *lookup;

    if (!text_equal(path_name(parent), "__pycache__")) {
        lookups->has_distant_bytecode |= !text_equal(name + length, ".pyc");
        return;
    }
    source = text_format("%.*s%.*s.py", (int)(path_name(parent) - parent), parent, length, name);
    lookup = lookups_resolve(lookups, directory, source, true);
    if (lookup && lookup->is_watched && lookup->uses & LOOKUP_FOUND && S_ISREG(lookup->mode))
        note_read(lookups, lookup);
}

void lookups_note_wanted_folder(struct lookups *lookups, struct lookup *lookup)
{
    lookups_note_look(lookups, lookup, -EEXIST);
    lookup->uses |= LOOKUP_WANTED;
}

void lookups_note_look(struct lookups *lookups, struct lookup *lookup, int64_t result)
{
    /* Python only looks at a source to decide whether its compiled form is still valid. */
    if (lookup->is_watched && result >= 0 && S_ISREG(lookup->mode) &&
        text_ends_with(lookup->path, ".py") && !lookups_need_only_existence(lookups, lookup))
        note_read(lookups, lookup);
    if (result >= 0 && lookup->uses & LOOKUP_WANTED)
        lookup->uses |= LOOKUP_ENSURED;
    if (lookup->uses & LOOKUP_OWN)
        return;
    if (result == -ENOENT || (result < 0 && !lookup->mode)) {
        lookup->missed_by = !(lookup->uses & LOOKUP_MISSED) || lookup->missed_by == lookups->task
                                ? lookups->task
                                : 0;
        lookup->uses |= LOOKUP_MISSED;
    } else {
        lookup->uses |= LOOKUP_FOUND;
    }
    if (result >= 0)
        forget_own_miss(lookups, lookup);
    if (result == -EACCES)
        note_denial(lookups, lookup);
}

void lookups_note_change(struct lookups *lookups, struct lookup *lookup, unsigned uses)
{
    note_touch(lookups, lookup);
    if (!(lookup->uses & LOOKUP_OWN))
        lookup->uses |= LOOKUP_OWN | uses;
    if (lookup->uses & LOOKUP_READ && !lookup->contents)
        lookup->contents = lookups_hash_unchanged(lookups, lookup);
    if (!is_path_of_kernel(lookups, lookup->path))
        examine_path_again(lookups, lookup);
    if (lookup->source)
        lookups_note_status(lookups, lookup->source);
}

/* The link may be gone again by now, after the start has read through it. */
void lookups_note_symbolic_link(struct lookups *lookups, struct lookup *link, const char *target)
{
    char *copy = text_copy_or_null(target);

    lookups_note_change(lookups, link, LOOKUP_REPLACED);
    if (!copy)
        return;
    free(link->target);
    link->target = copy;
    link->mode = S_IFLNK;
}

/* What the start reads through the new name is the source. */
void lookups_note_hard_link(struct lookups *lookups, struct lookup *source, struct lookup *link)
{
    lookups_note_open(lookups, source, O_RDONLY);
    link->source = source;
    lookups_note_symbolic_link(lookups, link, source->target); /* if the source is one */
}

void lookups_note_open(struct lookups *lookups, struct lookup *lookup, uint64_t flags)
{
    const bool is_exclusive = flags & O_CREAT && flags & O_EXCL;
    const bool is_new = flags & O_TRUNC || is_exclusive ||
                        (flags & O_CREAT && (lookup->uses & LOOKUP_MISSED || !lookup->mode ||
                                             lookup->born > lookups->since - LOOKUP_TICK_NSEC));
    const unsigned change =
        (flags & O_APPEND ? LOOKUP_APPENDED : LOOKUP_REPLACED) | (is_exclusive ? LOOKUP_EXCLUSIVE
                                                                  : flags & O_TRUNC ? 0
                                                                                    : LOOKUP_KEPT);

    if (!lookup->is_watched || flags & (O_PATH | O_DIRECTORY) ||
        (lookup->mode && !S_ISREG(lookup->mode))) {
        lookups_note_look(lookups, lookup, 0);
        return;
    }
    if (is_new)
        lookups_note_change(lookups, lookup, change);
    if ((flags & O_ACCMODE) != O_WRONLY && !(flags & O_TRUNC))
        note_read(lookups, lookup);
    if ((flags & O_ACCMODE) != O_RDONLY && !is_new)
        lookups_note_change(lookups, lookup, change);
}

/* The folder has changed around the time of the call. New names show that by their own times. Any
 * other change has to be one of the start itself, or else a name may be gone that it has seen. A
 * mounted bucket makes up the times of its folders, so there only those of files say anything. */
static void doubt_listing(const struct lookups *lookups, struct lookup *lookup, int folder,
                          const struct name_list *list, bool has_times)
{
    json_decref(STEAL_PTR(lookup->stamp));
    lookup->late_names = json_object();
    lookup->unexplained =
        !has_times || is_time_of_call(lookup->changed, lookup->touched) ? 0 : lookup->changed;
    for (size_t i = 0; i < list->count; i++) {
        struct statx st = {0};
        int64_t born;

        (void)statx(folder, list->names[i],
                    AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC,
                    STATX_TYPE | STATX_BTIME | STATX_CTIME, &st);
        born = convert_file_time(st.stx_mask & STATX_BTIME ? st.stx_btime : st.stx_ctime);
        if (born > lookups->now - LOOKUP_TICK_NSEC && (has_times || !S_ISDIR(st.stx_mode)))
            (void)json_object_set_new_nocheck(lookup->late_names, list->names[i], json_true());
        if (llabs(born - lookup->changed) < LOOKUP_TICK_NSEC)
            lookup->unexplained = 0;
    }
}

void lookups_note_listing(struct lookups *lookups, struct lookup *lookup)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    CLEANUP(close_fd) int folder = -1;
    const struct mount *mount;
    int r;

    if (!lookup->is_watched || lookup->names)
        return;
    mount = mount_table_find_path(lookups->choice.mounts, lookup->path);
    folder = file_open_in_root(lookups->root, lookup->path, O_RDONLY | O_DIRECTORY, 0);
    /* A file server or a mounted bucket may show old times for a folder. */
    if (folder >= 0 && read_marks_report_writes(mount))
        lookup->stamp = file_describe_stamp(folder, lookup->path);
    r = folder < 0 ? folder
                   : name_list_read_up_to(folder, READ_NAMES_MAXIMUM - lookups->names, &list);
    if (r == -EFBIG)
        (void)error_set(&lookups->problem, "reads-unknown", 0,
                        "The start has listed more than %d names, the last in %s",
                        READ_NAMES_MAXIMUM, lookup->path);
    else if (r < 0 && r != -ENOENT && r != -ENOTDIR)
        report_unreadable_path(lookups, lookup, r);
    lookup->names = json_array();
    lookup->listed_at = (uint32_t)lookups->count;
    lookups->names += list.count;
    for (size_t i = 0; i < list.count; i++) {
        lookup->has_modules |= text_ends_with(list.names[i], ".py");
        (void)json_array_append_new(lookup->names, json_string_nocheck(list.names[i]));
    }
    examine_path_again(lookups, lookup);
    if (folder >= 0 && has_changed_since_call(lookups, lookup))
        doubt_listing(lookups, lookup, folder, &list,
                      !mount || !text_starts_with(mount->type, "fuse"));
}
