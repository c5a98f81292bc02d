/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/file-compare.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/proc/uuid-clock.h"
#include "data/format/manifest.h"
#include "data/snapshot/snapshot.h"
#include "host/files/reader.h"
#include "host/files/writer.h"
#include "host/state/compiled-kernels.h"
#include "host/state/digest-cache.h"
#include "host/state/file-identity.h"
#include "host/state/file-preload.h"
#include "host/state/kept-files.h"

enum { LIST_MAXIMUM = 1 << 20 };     /* bytes of a message; further files are only counted */
enum { DIGEST_MAXIMUM = 256 << 20 }; /* no checkpoint has a `digest` of a larger file */

static const char written_to[] = "was written to after the checkpoint";

/* Files that differ, each with the way in which it does. */
struct differences {
    struct buffer text;
    size_t count, named;
};

struct file_comparison {
    const struct state_files *files;
    struct differences refused, noted;
    struct similar_notes sampled;
    bool changed, output_changed; /* among the refused files; the others are missing */
    struct file_digests unread;   /* files whose checksum decides */
    json_t *unread_entries;       /* for each of them, [saved, now] */
    json_t *kept;                 /* paths that the restore creates; NULL: not read yet */
    bool kept_unknown;
    json_t *aliased; /* entries for the aliases of compiled kernels */
};

static void file_comparison_done(struct file_comparison *comparison)
{
    buffer_done(&comparison->refused.text);
    buffer_done(&comparison->noted.text);
    file_digests_done(&comparison->unread);
    json_decref(comparison->unread_entries);
    json_decref(comparison->kept);
    json_decref(comparison->aliased);
}

static struct file_comparison file_comparison_new(const struct state_files *files)
{
    return (struct file_comparison){.files = files,
                                    .refused = {.text = BUFFER_INIT(LIST_MAXIMUM)},
                                    .noted = {.text = BUFFER_INIT(LIST_MAXIMUM)},
                                    .unread_entries = json_array(),
                                    .aliased = json_array()};
}

static void differences_add(struct differences *list, const char *path, const char *change)
{
    list->count++;
    if (buffer_printf(&list->text, "%s%s %s", list->named ? "; " : "", path, change) == 0)
        list->named++;
}

/* Returns NULL for an empty list. The number comes first, because a message may be cut. */
static char *differences_format(const struct differences *list)
{
    if (list->count <= 1)
        return list->count ? text_copy(list->named ? list->text.data : "A file differs") : NULL;
    return text_format("%zu files differ: %s%s", list->count, list->named ? list->text.data : "",
                       list->named < list->count ? "; and others" : "");
}

static bool has_identity_flag(const json_t *saved, const char *member)
{
    return json_is_true(json_object_get(saved, member));
}

static bool has_same(const json_t *saved, const json_t *now, const char *member)
{
    return json_equal(json_object_get(saved, member), json_object_get(now, member));
}

static bool has_digest_member(const json_t *saved, const char *member, const struct digest *digest)
{
    char hex[DIGEST_HEX_LENGTH + 1];

    digest_to_hex(digest, hex);
    return text_equal(json_member_text(saved, member), hex);
}

/* Returns false if the archive can't be read, which a later step of the restore reports. */
static bool list_kept_files(struct snapshot *snapshot, const char *name, json_t *paths)
{
    static const struct rootfs_apply_options as_saved;
    CLEANUP(rootfs_reader_done) struct rootfs_reader reader = ROOTFS_READER_INIT;
    CLEANUP(close_fd) int archive = snapshot_open_file(snapshot, name);
    struct rootfs_entry entry;
    int r;

    if (archive < 0)
        return archive == -ENOENT;
    r = rootfs_reader_open(&reader, archive, ROOT_OF_TREE, &as_saved, NULL);
    while (r == 0 && (r = rootfs_reader_next(&reader, &entry, NULL)) > 0)
        r = json_object_set_new_nocheck(paths, entry.path,
                                        json_boolean(entry.kind != ENTRY_FILE || entry.size > 0));
    return r == 0;
}

/* Returns NULL if the snapshot lacks the file, and false if it is empty there. */
static const json_t *find_kept_file(struct file_comparison *comparison, const char *path)
{
    struct snapshot *snapshot = comparison->files->snapshot;

    if (!comparison->kept) {
        comparison->kept = json_object();
        comparison->kept_unknown =
            !list_kept_files(snapshot, KEPT_FILES_ARCHIVE, comparison->kept) ||
            !list_kept_files(snapshot, KEPT_DIRECTORIES_ARCHIVE, comparison->kept);
    }
    return json_object_get(comparison->kept, path + 1);
}

/* Returns whether the copy gets the saved build of a compiled kernel beside that of the machine. */
static bool choose_kernel_alias(struct file_comparison *comparison, const json_t *saved,
                                const char *path)
{
    CLEANUP(free_ptr) char *alias = NULL;
    json_t *entry;

    if (has_identity_flag(saved, "kernel") && find_kept_file(comparison, path))
        alias = compiled_kernel_alias(comparison->files->reading->root, path, saved);
    if (!alias)
        return false;
    entry = json_deep_copy(saved);
    (void)json_object_set_new(entry, "path", json_build_name(alias));
    (void)json_object_del(entry, "kernel");
    (void)json_object_del(entry, "required");
    (void)json_array_append_new(comparison->aliased, entry);
    (void)json_object_set_new_nocheck(comparison->files->aliases, path, json_string_nocheck(alias));
    return true;
}

/* `change` is the end of a sentence. */
static void add_file_change(struct file_comparison *comparison, const json_t *saved,
                            const char *change, bool refused)
{
    CLEANUP(free_ptr) char *path = json_read_name(json_object_get(saved, "path"));

    if (refused && choose_kernel_alias(comparison, saved, path))
        return;
    refused &= !comparison->files->any_files;
    differences_add(refused ? &comparison->refused : &comparison->noted, path, change);
    if (has_identity_flag(saved, "output"))
        comparison->output_changed |= refused;
    else
        comparison->changed |= refused;
}

static bool is_same_inode(const json_t *saved, const json_t *now)
{
    return has_same(saved, now, "file_system") && has_same(saved, now, "inode");
}

static void add_other_contents(struct file_comparison *comparison, const json_t *saved,
                               const json_t *now)
{
    add_file_change(comparison, saved,
                    is_same_inode(saved, now) ? written_to : "has other contents",
                    !has_identity_flag(saved, "may_differ"));
}

static void compare_file_times(struct file_comparison *comparison, const json_t *saved,
                               const json_t *now)
{
    const bool same_system = has_same(saved, now, "file_system");
    const bool strict = !has_identity_flag(saved, "may_differ");

    if (!has_same(saved, now, "modified")) {
        if (strict || same_system)
            add_file_change(comparison, saved, written_to, strict);
    } else if (same_system && !(has_same(saved, now, "inode") && has_same(saved, now, "changed"))) {
        add_file_change(comparison, saved,
                        "was replaced or changed, although it has its former size and time", false);
    } else if (has_identity_flag(saved, "stays_mapped")) {
        add_file_change(
            comparison, saved,
            "is too large to be compared, and the source may have written to it by a mapping",
            false);
    }
}

/* Equal samples tell a copy of a file from another file, but they miss most writes to it. */
static void compare_sampled_file(struct file_comparison *comparison, const json_t *saved,
                                 const json_t *now, const char *path)
{
    if (!has_same(saved, now, "modified") &&
        (is_same_inode(saved, now) || has_identity_flag(saved, "writable")))
        compare_file_times(comparison, saved, now);
    else
        similar_notes_add(
            &comparison->sampled,
            "%s has more than %d GiB, so only its size and samples of it were compared", path,
            FILE_READ_WHOLE_MAXIMUM_GIB);
}

static void add_unreadable_file(struct file_comparison *comparison, const json_t *saved,
                                const json_t *now, int result)
{
    CLEANUP(free_ptr)
    char *change = text_format("can't be read to compare it (%s)", strerror(-result));

    add_file_change(comparison, saved, change,
                    !has_identity_flag(saved, "may_differ") && !has_same(saved, now, "modified"));
}

/* The processes remember what they have read of a log, and where they are in it. */
static void compare_log(struct file_comparison *comparison, const json_t *saved, json_t *now,
                        int fd, off_t size)
{
    const json_int_t before = json_integer_value(json_object_get(saved, "size"));

    if (size < before) {
        add_file_change(comparison, saved, "has become shorter, and the processes read it", true);
    } else if (json_object_get(saved, "tail")) {
        file_identity_add_tail(now, fd, before);
        if (!has_same(saved, now, "tail"))
            add_file_change(comparison, saved, "no longer has its former lines", true);
    }
}

static bool is_appended_output(const struct file_comparison *comparison, const json_t *saved)
{
    return has_identity_flag(saved, "output") && comparison->files->append_output;
}

/* A large log is saved without its lines. */
static void add_missing_file(struct file_comparison *comparison, const json_t *saved,
                             const char *path)
{
    const json_t *has_contents = find_kept_file(comparison, path);
    const bool may_be_empty = json_integer_value(json_object_get(saved, "size")) == 0 ||
                              is_appended_output(comparison, saved);

    if (!comparison->kept_unknown && !json_is_true(has_contents) && !(has_contents && may_be_empty))
        differences_add(&comparison->refused, path, "is missing");
}

/* Whether the restore checks all bytes of the file anyway (data/snapshot/models.h). */
static bool is_checked_as_model(const struct state_files *files, const struct stat *st)
{
    const struct manifest *manifest = snapshot_contents(files->snapshot);

    for (size_t i = 0; files->checks_models && i < manifest->model_count; i++) {
        CLEANUP(close_fd) int fd = -1;
        struct stat model;

        if (manifest->models[i].bytes == (uint64_t)st->st_size)
            fd = file_find_regular(files->reading->root, manifest->models[i].path, &model);
        if (fd >= 0 && model.st_dev == st->st_dev && model.st_ino == st->st_ino)
            return true;
    }
    return false;
}

static int compare_file_contents(struct file_comparison *comparison, const json_t *saved,
                                 const char *path, int fd, const struct stat *st,
                                 struct error *error)
{
    json_auto_t *now = file_identity_new(path, st);
    struct digest stamp;

    file_identity_add_inode(now, fd, st);
    if (has_identity_flag(saved, "grows")) {
        compare_log(comparison, saved, now, fd, st->st_size);
        return 0;
    }
    /* CRIU would refuse another size, also of a file that may differ. */
    if (!has_same(saved, now, "size")) {
        add_file_change(comparison, saved, "has a different size",
                        has_identity_flag(saved, "required") ||
                            !has_identity_flag(saved, "may_differ"));
        return 0;
    }
    if (json_object_get(saved, "checksum")) {
        if ((file_stamp(fd, path, st, &stamp) && has_digest_member(saved, "stamp", &stamp)) ||
            is_checked_as_model(comparison->files, st))
            return 0;
        if (json_array_append_new(comparison->unread_entries, json_build("[OO]", saved, now)) < 0)
            return error_set(error, "out-of-memory", ENOMEM, "Can't compare %s", path);
        return file_digests_add(&comparison->unread, path, file_identity_reading(saved), error);
    }
    if (json_object_get(saved, "digest") && st->st_size <= DIGEST_MAXIMUM)
        file_identity_add_digest(now, "digest", fd, 0, st->st_size);
    if (!json_object_get(now, "digest"))
        compare_file_times(comparison, saved, now);
    else if (!has_same(saved, now, "digest"))
        add_other_contents(comparison, saved, now);
    return 0;
}

static bool has_valid_contents(const json_t *saved)
{
    static const char *const members[] = {"checksum", "stamp", "tail"};
    const json_t *size = json_object_get(saved, "size");
    struct digest unused;

    for (size_t i = 0; i < sizeof members / sizeof members[0]; i++) {
        const json_t *value = json_object_get(saved, members[i]);

        if (value &&
            (!json_is_string(value) || digest_from_hex(json_string_value(value), &unused) < 0))
            return false;
    }
    return json_integer_value(size) >= 0;
}

static int compare_saved_file(struct file_comparison *comparison, const json_t *saved,
                              struct error *error)
{
    CLEANUP(free_ptr) char *path = json_read_name(json_object_get(saved, "path"));
    CLEANUP(close_fd) int fd = -1;
    struct stat st;

    if (!path || path[0] != '/')
        return 0;
    if (!has_valid_contents(saved))
        return error_set(error, "snapshot-manifest", EBADMSG,
                         "The manifest has an invalid description of %s", path);
    fd = file_find_regular(comparison->files->reading->root, path, &st);
    if (has_identity_flag(saved, "required") && (fd == -ENOENT || fd == -ENOTDIR))
        add_missing_file(comparison, saved, path);
    if (has_identity_flag(saved, "required") && fd == -EINVAL)
        add_file_change(comparison, saved, "is no longer a regular file", true);
    if (fd < 0 || is_appended_output(comparison, saved) || file_is_uuid_clock(path))
        return 0;
    return compare_file_contents(comparison, saved, path, fd, &st, error);
}

static int compare_saved_files(struct file_comparison *comparison, const json_t *list,
                               struct error *error)
{
    struct helper *preload = file_preload_start(list, comparison->files->reading->root);
    int r = 0;

    for (size_t i = 0; r == 0 && i < json_array_size(list); i++) {
        r = interrupt_check(error);
        if (r == 0)
            r = compare_saved_file(comparison, json_array_get(list, i), error);
    }
    helper_free(preload);
    if (r == 0)
        r = file_digests_read(&comparison->unread, comparison->files->reading, error);
    for (size_t i = 0; r == 0 && i < comparison->unread.count; i++) {
        const struct file_digest *file = &comparison->unread.files[i];
        const json_t *pair = json_array_get(comparison->unread_entries, i);
        const json_t *saved = json_array_get(pair, 0), *now = json_array_get(pair, 1);

        if (file->result == -ESTALE)
            add_file_change(comparison, saved, "is being changed",
                            !has_identity_flag(saved, "may_differ"));
        else if (file->result < 0)
            add_unreadable_file(comparison, saved, now, file->result);
        else if (!has_digest_member(saved, "checksum", &file->checksum))
            add_other_contents(comparison, saved, now);
        else if (file->reading == FILE_READ_SAMPLES)
            compare_sampled_file(comparison, saved, now, file->path);
    }
    similar_notes_report(&comparison->sampled, comparison->files->reporter, "file-sampled");
    return r;
}

int file_compare_opened(const json_t *list, const struct state_files *files, struct error *error)
{
    CLEANUP(file_comparison_done) struct file_comparison comparison = file_comparison_new(files);
    CLEANUP(free_ptr) char *noted = NULL, *refused = NULL;
    int r = compare_saved_files(&comparison, list, error);

    /* An alias that an earlier restore has left is used again, so it has to be intact. */
    if (r == 0 && json_array_size(comparison.aliased) > 0)
        r = file_compare_opened(comparison.aliased, files, error);
    if (r < 0)
        return r;
    noted = differences_format(&comparison.noted);
    if (noted)
        reporter_notef(files->reporter, "%s [file-differs]", noted);
    refused = differences_format(&comparison.refused);
    if (comparison.changed)
        return error_set(error, "file-changed", 0, "%s", refused);
    if (comparison.output_changed)
        return error_set(error, "output-changed", 0, "%s", refused);
    return refused ? error_set(error, "file-missing", 0, "%s", refused) : 0;
}

int file_compare_closed(const json_t *list, const struct state_files *files, char **ret_changes,
                        struct error *error)
{
    CLEANUP(file_comparison_done) struct file_comparison comparison = file_comparison_new(files);
    int r = compare_saved_files(&comparison, list, error);

    if (r == 0)
        *ret_changes = differences_format(&comparison.refused);
    return r;
}

static json_t *list_opened_paths(const json_t *manifest, bool (*is_wanted)(const json_t *saved))
{
    const json_t *list = json_object_get(manifest, state_opened_files.name);
    json_t *paths = json_object();

    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *saved = json_array_get(list, i);
        CLEANUP(free_ptr) char *path = json_read_name(json_object_get(saved, "path"));

        if (path && is_wanted(saved))
            (void)json_object_set_new_nocheck(paths, path, json_true());
    }
    return paths;
}

static bool is_read_log(const json_t *saved)
{
    return has_identity_flag(saved, "grows");
}

json_t *file_compare_list_logs(const json_t *manifest)
{
    return list_opened_paths(manifest, is_read_log);
}

static bool needs_same_contents(const json_t *saved)
{
    return has_identity_flag(saved, "required") && !has_identity_flag(saved, "may_differ") &&
           !has_identity_flag(saved, "sampled") &&
           (json_object_get(saved, "checksum") || json_object_get(saved, "digest"));
}

json_t *file_compare_list_required(const json_t *manifest)
{
    return list_opened_paths(manifest, needs_same_contents);
}
