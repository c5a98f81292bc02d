/* SPDX-License-Identifier: Apache-2.0 */
#include "host/compare/compare.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"
#include "data/copy/thread-pool.h"
#include "data/model/fingerprint.h"
#include "host/compare/folders.h"
#include "host/compare/library-cache.h"
#include "host/compare/read-list.h"
#include "host/state/digest-cache.h"
#include "host/state/file-digests.h"
#include "host/state/file-identity.h"

enum { THREADS = 8, ROWS_OF_THREAD = 64 }; /* on a new machine, they wait for the disk */
enum { DIGEST_MAXIMUM = 256 << 20 };       /* no checkpoint has a `digest` of a larger file */

#define DURING_START "has changed while the start used it"

static const struct {
    const char *missing, *changed, *unknown;
} wordings[] = {
    [FILE_WAS_READ] = {"is gone", "has changed since the workload read it", DURING_START},
    [FILE_WAS_LOOKED_AT] = {"is gone", "has changed since the workload looked at it", DURING_START},
    [FILE_WAS_WRITTEN] = {"is gone", "has changed since the workload wrote it",
                          "was created by the start after it had looked for it"},
    [FILE_WAS_REWRITTEN] = {"was removed by the start after it had read it",
                            "was changed by the start after it had read it", DURING_START},
    [FILE_IS_OPEN] = {"is missing", "was written to after the checkpoint", NULL},
    [FILE_IS_OF_MODEL] = {"is missing", "has other contents", "is newer than the saved engine"},
};

/* What a row leads to now. */
struct found_file {
    const struct file_table *table;
    struct file_row *row;
    int handle; /* it may have O_PATH */
    struct stat st;
};

json_t *file_describe_stamp(int fd, const char *real)
{
    char hex[DIGEST_HEX_LENGTH + 1];
    struct digest stamp;
    struct stat st;

    if (fstat(fd, &st) < 0 || !file_stamp(fd, real, &st, &stamp))
        return NULL;
    digest_to_hex(&stamp, hex);
    return json_string(hex);
}

json_t *file_describe_rights(mode_t mode, uid_t owner, gid_t group)
{
    return json_sprintf("%o %u:%u", mode & 0777, owner, group);
}

json_t *file_describe_log(int handle)
{
    struct statx st = {0};

    (void)statx(handle, "", AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &st);
    return json_build("{so sI}", "inode", json_sprintf("%ju", (uintmax_t)st.stx_ino), "born",
                      st.stx_mask & STATX_BTIME
                          ? (json_int_t)(uint32_t)st.stx_btime.tv_sec * 1000000000 +
                                st.stx_btime.tv_nsec
                          : 0);
}

json_t *file_describe_creation(int handle)
{
    json_t *creation = file_describe_log(handle);
    struct stat st = {0};

    (void)fstat(handle, &st);
    (void)json_object_set_new(creation, "modified", fingerprint_describe_time(st.st_mtim));
    return creation;
}

static void note_change(struct file_row *row, const char *change)
{
    file_row_note(row, row->path, DIFFERENCE_CHANGED, row->if_changed, "%s %s", row->path, change);
}

static void note_doubt(struct file_row *row, const char *doubt)
{
    file_row_note(row, row->path, DIFFERENCE_DOUBTFUL, row->if_doubtful, "%s %s", row->path, doubt);
}

static void note_unreadable(struct file_row *row, int result)
{
    if (result != -EACCES || !row->may_be_denied)
        file_row_note(row, row->path, DIFFERENCE_UNREADABLE, row->if_changed,
                      "%s can't be read to compare it (%s)", row->path, strerror(-result));
}

static bool has_saved_flag(const struct file_row *row, const char *member)
{
    return json_is_true(json_object_get(row->saved, member));
}

static bool has_same_member(const json_t *saved, const json_t *now, const char *member)
{
    return json_equal(json_object_get(saved, member), json_object_get(now, member));
}

static bool has_saved_digest(const struct file_row *row, const char *member,
                             const struct digest *digest)
{
    char hex[DIGEST_HEX_LENGTH + 1];

    digest_to_hex(digest, hex);
    return text_equal(json_member_text(row->saved, member), hex);
}

static bool has_saved_stamp(const struct found_file *file)
{
    const struct file_row *row = file->row;
    struct digest stamp;

    return json_object_get(row->saved, "stamp") &&
           file_stamp(file->handle, row->real ? row->real : row->path, &file->st, &stamp) &&
           has_saved_digest(row, "stamp", &stamp);
}

static void compare_folder(const struct found_file *file)
{
    if (!has_saved_stamp(file))
        folder_compare_names(file->row, file->handle, file->table->exempt);
}

static void compare_link(const struct found_file *file)
{
    struct file_row *row = file->row;
    CLEANUP(free_ptr) char *former = json_read_name(json_object_get(row->saved, "target"));
    char target[PATH_MAX + 1] = {0};

    if (readlinkat(file->handle, "", target, PATH_MAX) <= 0 || !text_equal(target, former))
        file_row_note(row, row->path, DIFFERENCE_CHANGED, row->if_changed,
                      "%s leads to %s now, and no longer to %s", row->path, target,
                      former ? former : "");
}

static void note_sampled_doubt(struct file_row *row)
{
    if (row->if_doubtful == EFFECT_NOTE_SAMPLED)
        file_row_note(row, row->path, DIFFERENCE_DOUBTFUL, row->if_doubtful,
                      "Only samples of %s were compared, although it was written to after the %s",
                      row->path,
                      row->origin == FILE_IS_OF_MODEL ? "checkpoint" : "workload read it");
    else
        note_doubt(row, "has another time, and is too large to be compared whole");
}

static void compare_size(const struct found_file *file)
{
    const json_t *bytes = json_object_get(file->row->saved, "bytes");

    if (bytes && json_integer_value(bytes) != file->st.st_size)
        note_change(file->row, wordings[FILE_WAS_LOOKED_AT].changed);
}

static void compare_fingerprint(const struct found_file *file)
{
    struct file_row *row = file->row;
    const json_t *database = json_object_get(row->saved, "database");
    json_auto_t *inode = database ? json_sprintf("%ju", (uintmax_t)file->st.st_ino) : NULL;
    CLEANUP(close_fd) int reopened = -1;
    int fd, r;

    if (database && !json_equal(inode, database)) {
        note_change(row, "has been replaced, and is an open database");
        return;
    }
    if (has_saved_stamp(file))
        return;
    reopened = row->fd ? -1 : file_reopen(file->handle);
    fd = row->fd ? file->handle : reopened;
    if (fd == -EACCES && row->origin == FILE_WAS_LOOKED_AT) {
        compare_size(file);
        return;
    }
    if (fd >= 0 && !row->fd)
        fingerprint_read_ahead(row->saved, fd);
    r = fd < 0 ? fd : fingerprint_compare(row->saved, fd);
    if (r < 0)
        note_unreadable(row, r);
    else if (r == FINGERPRINT_DIFFERS)
        note_change(row, wordings[row->origin].changed);
    else if (r == FINGERPRINT_DOUBTFUL)
        note_sampled_doubt(row);
}

static bool has_saved_inode(const struct file_row *row, const json_t *now)
{
    return has_same_member(row->saved, now, "file_system") &&
           has_same_member(row->saved, now, "inode");
}

static void note_other_contents(struct file_row *row, const json_t *now)
{
    note_change(row,
                has_saved_inode(row, now) ? wordings[row->origin].changed : "has other contents");
}

/* Another inode proves no change, because the file may be a copy from a backup. */
static void compare_times(struct file_row *row, const json_t *now)
{
    const bool is_same_system = has_same_member(row->saved, now, "file_system");

    if (!has_same_member(row->saved, now, "modified")) {
        if (row->if_changed == EFFECT_REFUSE || is_same_system)
            note_change(row, wordings[row->origin].changed);
    } else if (is_same_system &&
               !(has_saved_inode(row, now) && has_same_member(row->saved, now, "changed"))) {
        note_doubt(row, "was replaced or changed, although it has its former size and time");
    } else if (has_saved_flag(row, "stays_mapped")) {
        note_doubt(
            row, "is too large to be compared, and the source may have written to it by a mapping");
    }
}

static void compare_identity(const struct found_file *file)
{
    const struct file_table *table = file->table;
    struct file_row *row = file->row;
    json_auto_t *now = file_identity_new(row->path, &file->st);

    file_identity_add_inode(now, file->handle, &file->st);
    /* CRIU would refuse another size, also of a file that may differ. */
    if (!has_same_member(row->saved, now, "size")) {
        file_row_note(row, row->path, DIFFERENCE_CHANGED,
                      row->if_missing == EFFECT_NONE ? row->if_changed : EFFECT_REFUSE,
                      "%s has a different size", row->path);
        return;
    }
    if (json_object_get(row->saved, "checksum")) {
        if (!has_saved_stamp(file) &&
            !(table->is_checked && table->is_checked(&file->st, table->context)))
            row->identity = json_incref(now);
        return;
    }
    if (json_object_get(row->saved, "digest") && file->st.st_size <= DIGEST_MAXIMUM)
        file_identity_add_digest(now, "digest", file->handle, 0, file->st.st_size);
    if (!json_object_get(now, "digest"))
        compare_times(row, now);
    else if (!has_same_member(row->saved, now, "digest"))
        note_other_contents(row, now);
}

/* Equal samples distinguish a copy of a file from another file, but they miss most writes to it. */
static void compare_checksum(struct file_row *row, const struct file_digest *file)
{
    const json_t *now = row->identity;
    const bool has_time = has_same_member(row->saved, now, "modified");

    if (file->result == -ESTALE) {
        note_change(row, "is being changed");
    } else if (file->result < 0) {
        note_unreadable(row, file->result);
        row->effect = has_time ? EFFECT_NOTE : row->effect;
    } else if (!has_saved_digest(row, "checksum", &file->checksum)) {
        note_other_contents(row, now);
    } else if (file->reading == FILE_READ_SAMPLES && !has_time &&
               (has_saved_inode(row, now) || has_saved_flag(row, "writable"))) {
        compare_times(row, now);
    } else if (file->reading == FILE_READ_SAMPLES) {
        file_row_note(row, row->path, DIFFERENCE_NONE, EFFECT_NOTE_SAMPLED,
                      "%s has more than %d GiB, so only its size and samples of it were compared",
                      row->path, FILE_READ_WHOLE_MAXIMUM_GIB);
    }
}

/* The processes remember what they have read of a log, and where they are in it. */
static void compare_former_lines(const struct found_file *file)
{
    struct file_row *row = file->row;
    const json_int_t before = json_integer_value(json_object_get(row->saved, "size"));
    json_auto_t *now = json_object();

    if (file->st.st_size < before) {
        note_change(row, "has become shorter, and the processes read it");
    } else if (json_object_get(row->saved, "tail")) {
        file_identity_add_tail(now, file->handle, before);
        if (!has_same_member(row->saved, now, "tail"))
            note_change(row, "no longer has its former lines");
    }
}

/* A logger remembers the name to which it will rotate its file, so a copy would overwrite what has
 * that name by now. An older log is that of another machine, which has not been rotated since. */
static void compare_log_birth(const struct found_file *file)
{
    const json_t *saved = json_object_get(file->row->saved, "log");
    json_auto_t *now = file_describe_log(file->handle);
    const json_int_t before = json_integer_value(json_object_get(saved, "born"));
    const json_int_t born = json_integer_value(json_object_get(now, "born"));

    if (before && born ? born > before : !has_same_member(saved, now, "inode"))
        note_change(file->row, "has been replaced by a later log");
}

/* A log may be missing, as on a new machine, unless it has got the next name of its rotation. */
static bool was_log_renamed(const struct file_table *table, const struct file_row *row)
{
    const json_t *born = json_object_get(json_object_get(row->saved, "log"), "born");
    CLEANUP(free_ptr)
    char *parent = text_format("%.*s", (int)(basename(row->path) - row->path), row->path);
    CLEANUP(close_fd) int folder = file_open_in_root(table->root, parent, O_PATH, 0);
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    struct stat st;

    (void)name_list_read_up_to(folder, READ_NAMES_MAXIMUM, &list);
    for (size_t i = 0; i < list.count; i++)
        if (text_starts_with(list.names[i], basename(row->path)) &&
            fstatat(folder, list.names[i], &st, AT_SYMLINK_NOFOLLOW) == 0 &&
            st.st_ctim.tv_sec * 1000000000 + st.st_ctim.tv_nsec > json_integer_value(born))
            return true;
    return false;
}

static void compare_libraries(const struct found_file *file)
{
    if (!has_saved_stamp(file))
        library_cache_compare(file->row, file->handle);
}

static void compare_unknown(const struct found_file *file)
{
    note_change(file->row, wordings[file->row->origin].unknown);
}

static void compare_absence(const struct found_file *file)
{
    if (folder_name_is_stored(file->st.st_mode))
        note_change(file->row, "is new");
}

static const struct {
    mode_t type; /* 0: any */
    int open_flags;
    void (*compare)(const struct found_file *file);
} expectations[] = {
    [EXPECT_ABSENCE] = {0, O_NOFOLLOW, compare_absence},
    [EXPECT_FOLDER] = {S_IFDIR, 0, compare_folder},
    [EXPECT_LINK] = {S_IFLNK, O_NOFOLLOW, compare_link},
    [EXPECT_FILE] = {S_IFREG, 0, compare_size},
    [EXPECT_FINGERPRINT] = {S_IFREG, 0, compare_fingerprint},
    [EXPECT_IDENTITY] = {S_IFREG, 0, compare_identity},
    [EXPECT_FORMER_LINES] = {S_IFREG, 0, compare_former_lines},
    [EXPECT_SAME_LOG] = {S_IFREG, 0, compare_log_birth},
    [EXPECT_LIBRARIES] = {S_IFREG, 0, compare_libraries},
    [EXPECT_UNKNOWN] = {0, 0, compare_unknown},
};

/* Returns a new descriptor, or a negative errno. */
static int open_row(const struct file_table *table, const struct file_row *row)
{
    const int flags = O_PATH | expectations[row->expects].open_flags;
    int handle = -ENOENT;

    if (row->fd && *row->fd < 0)
        return *row->fd;
    if (row->fd)
        return (handle = fcntl(*row->fd, F_DUPFD_CLOEXEC, 0)) < 0 ? -errno : handle;
    if (!row->real || row->follows_path)
        handle = file_open_in_root(table->root, row->path, flags, 0);
    return handle == -ENOENT && row->real ? file_open_in_root(table->root, row->real, flags, 0)
                                          : handle;
}

static bool has_saved_rights(const struct found_file *file)
{
    const json_t *saved = json_object_get(file->row->saved, "rights");
    const json_t *mode = json_object_get(file->row->saved, "mode");
    json_auto_t *rights =
        saved ? file_describe_rights(file->st.st_mode, file->st.st_uid, file->st.st_gid) : NULL;

    return (!saved || json_equal(rights, saved)) &&
           (!mode || json_integer_value(mode) == (file->st.st_mode & ACCESSPERMS));
}

/* What an earlier restore has brought back has the time that it had in the source. A folder with
 * files is judged by these. */
static bool is_created_by_other(const struct found_file *file)
{
    const json_t *saved = json_object_get(file->row->saved, "created");
    json_auto_t *now = saved ? file_describe_creation(file->handle) : NULL;

    return saved && !has_same_member(saved, now, "modified") &&
           !(has_same_member(saved, now, "inode") && has_same_member(saved, now, "born")) &&
           (!S_ISDIR(file->st.st_mode) || folder_is_empty(file->handle));
}

static void compare_row(const struct file_table *table, struct file_row *row)
{
    CLEANUP(close_fd) int handle = open_row(table, row);
    struct found_file file = {.table = table, .row = row, .handle = handle};
    const mode_t type = expectations[row->expects].type;

    if (handle == -ENOENT || handle == -ENOTDIR || handle == -ENAMETOOLONG || handle == -ELOOP) {
        if (row->expects == EXPECT_SAME_LOG && was_log_renamed(table, row))
            note_change(row, "has been rotated");
        else if (row->expects != EXPECT_ABSENCE)
            file_row_note(row, row->path, DIFFERENCE_MISSING, row->if_missing, "%s %s", row->path,
                          wordings[row->origin].missing);
    } else if (handle < 0 || fstat(handle, &file.st) < 0) {
        note_unreadable(row, handle < 0 ? handle : -errno);
    } else if (type == S_IFREG && !S_ISREG(file.st.st_mode)) {
        if (row->if_missing != EFFECT_NONE)
            file_row_note(row, row->path, DIFFERENCE_CHANGED, EFFECT_REFUSE,
                          "%s is no longer a regular file", row->path);
    } else if (type && (file.st.st_mode & S_IFMT) != type) {
        note_change(row, "has been replaced");
    } else if (!has_saved_rights(&file)) {
        note_change(row, "has another owner or other permissions");
    } else if (is_created_by_other(&file)) {
        note_change(row, "has been created by another program, and may be its lock");
    } else {
        expectations[row->expects].compare(&file);
    }
}

/* The files whose checksums decide are read together, by a leaf. */
int file_table_compare(struct file_table *table, struct error *error)
{
    CLEANUP(file_digests_done) struct file_digests unread = {0};
    int r = 0;

    for (size_t i = 0; r == 0 && i < table->count; i++) {
        struct file_row *row = &table->rows[i];

        compare_row(table, row);
        r = interrupt_check(error);
        if (r == 0 && row->identity)
            r = file_digests_add(&unread, row->path, file_identity_reading(row->saved), error);
    }
    if (r == 0 && unread.count > 0)
        r = file_digests_read(&unread, table->reading, error);
    for (size_t i = 0, next = 0; r == 0 && next < unread.count; i++)
        if (table->rows[i].identity)
            compare_checksum(&table->rows[i], &unread.files[next++]);
    return r;
}

struct shared_comparison {
    struct file_table *table;
    atomic_size_t next;
};

static int compare_next_rows(void *context, unsigned thread, const atomic_bool *stop,
                             struct error *error)
{
    struct shared_comparison *shared = context;

    (void)thread;
    (void)stop;
    (void)error;
    for (size_t i; (i = atomic_fetch_add(&shared->next, 1)) < shared->table->count;)
        compare_row(shared->table, &shared->table->rows[i]);
    return 0;
}

int file_table_compare_as(struct file_table *table, const struct file_opener *opener,
                          struct error *error)
{
    struct shared_comparison shared = {.table = table};
    const size_t threads = MIN(1 + table->count / ROWS_OF_THREAD, (size_t)THREADS);
    int r = opener->user ? file_opener_assume_rights(opener) : 0;

    if (r < 0)
        return error_set(error, "system", r, "Can't open files with the rights of the workload");
    return parallel_run((unsigned)threads, compare_next_rows, &shared, error);
}
