/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/record.h"

#include <elf.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "data/model/lookup.h"
#include "host/compare/compare.h"
#include "host/compare/read-list.h"
#include "host/reads/marks.h"
#include "host/reads/rules.h"
#include "host/state/exemptions.h"
#include "host/state/file-digests.h"

#define BYTECODE_FOLDER "/__pycache__/"
#define DELETED_SUFFIX " (deleted)"

/* A program that runs for long reads these in passing, and again when it needs them. No cold start
 * follows a restore by hand that is refused, so this record expects less than that of a start. */
static const char *const passing_files[] = {"/etc/hostname",
                                            "/etc/passwd",
                                            "/etc/group",
                                            "/etc/ld.so.cache",
                                            "/etc/lsb-release",
                                            "/etc/debian_version",
                                            "*/os-release",
                                            "*/machine-id",
                                            "*resolv.conf",
                                            "*/gconv-modules.cache",
                                            "/run/utmp",
                                            "/run/systemd/*",
                                            "/run/udev/*",
                                            "/run/nvidia*",
                                            "/var/lib/sss/*",
                                            "/var/log/*",
                                            "/usr/include/*",
                                            "/usr/lib/gcc/*",
                                            "/usr/libexec/gcc/*",
                                            "*.dist-info/RECORD",
                                            "*.pid",
                                            "*/.git/*",
                                            "*/stored_tokens",
                                            NULL};

struct read_record read_record_new(int root, const struct mount_table *mounts)
{
    CLEANUP(free_ptr) char *prefix = fd_path(root);

    return (struct read_record){
        .has_plain_paths = text_equal(prefix, "/"),
        .names = read_names_new(root),
        .mounts = mounts,
        .files = json_object(),
        .written = json_object(),
        .budget = {.whole_bytes = READ_WHOLE_BYTES, .samples = READ_SAMPLES},
        .since = time(NULL)};
}

void read_record_done(struct read_record *record)
{
    read_names_done(&record->names);
    json_decref(record->files);
    json_decref(record->written);
}

static bool stat_regular_file(int fd, struct statx *ret_st)
{
    return statx(fd, "", AT_EMPTY_PATH, STATX_BASIC_STATS | STATX_BTIME | STATX_MNT_ID, ret_st) ==
               0 &&
           S_ISREG(ret_st->stx_mode);
}

/* It stays the same if the file is renamed. A file system gives the number of a deleted inode to
 * the next file at once, but that has another date of birth. */
static char *name_inode(const struct statx *st)
{
    const struct statx_timestamp born = st->stx_mask & STATX_BTIME ? st->stx_btime : st->stx_mtime;

    return text_format("%x:%x %llx %llx.%x", st->stx_dev_major, st->stx_dev_minor,
                       (unsigned long long)st->stx_ino, (unsigned long long)born.tv_sec,
                       born.tv_nsec);
}

static void remember_written_inode(struct read_record *record, const struct statx *st)
{
    CLEANUP(free_ptr) char *inode = name_inode(st);

    if (json_object_size(record->written) == READ_LASTING_FILES_MAXIMUM)
        (void)json_object_del(record->written,
                              json_object_iter_key(json_object_iter(record->written)));
    (void)json_object_set_new(record->written, inode, json_true());
}

static bool is_written_inode(const struct read_record *record, const struct statx *st)
{
    CLEANUP(free_ptr) char *inode = name_inode(st);

    return json_object_get(record->written, inode) != NULL;
}

/* Where a mount reports no writes, a file that is newer than the workload may be its own. */
static bool is_own_file(const struct read_record *record, const struct statx *st)
{
    return is_written_inode(record, st) ||
           (st->stx_mtime.tv_sec >= record->since &&
            !read_marks_report_writes(mount_table_find(record->mounts, (int)st->stx_mnt_id)));
}

/* A library in use is mapped, and compared as that. A short-lived token is a JSON Web Token, and
 * that of Hugging Face has been needed only for the download. */
static bool is_code_or_token(const char *real, int fd)
{
    char start[SELFMAG + 1] = {0};

    if (pread(fd, start, SELFMAG, 0) < 0)
        return false;
    return text_equal(start, ELFMAG) ||
           (strcasestr(basename(real), "token") &&
            (text_starts_with(start, "eyJ") || text_starts_with(start, "hf_")));
}

/* Forgets temporary files. That takes long, so it is not repeated for a record that stays nearly
 * full. */
static void prune_read_files(struct read_record *record)
{
    const char *real;
    json_t *entry;
    void *next;

    json_object_foreach_safe(record->files, next, real, entry)
    {
        CLEANUP(close_fd) int fd = file_open_in_root(record->names.root, real, O_PATH, 0);

        if (fd < 0)
            (void)json_object_del(record->files, real);
    }
    record->is_full = json_object_size(record->files) > READ_LASTING_FILES_MAXIMUM * 9 / 10;
}

/* A process that reads a file again has the new version. If another one does, the first may still
 * have the old one. */
static bool is_replaced_by_reader(const json_t *known, pid_t pid)
{
    const pid_t reader = (pid_t)json_integer_value(json_object_get(known, "reader"));

    return reader == pid || reader == 0 || process_start_time(reader) == 0;
}

/* What Python looks at to decide whether a module has changed. */
static json_t *describe_module_version(const struct statx *st)
{
    return json_sprintf("%llu %lld.%u", (unsigned long long)st->stx_size,
                        (long long)st->stx_mtime.tv_sec, st->stx_mtime.tv_nsec);
}

/* A server imports thousands of modules, mostly without reading their sources. So these get only
 * the member "module" now, and a fingerprint from read_record_hash_modules(). `fd` may have O_PATH
 * then. */
static void add_read_file(struct read_record *record, const char *real, int fd, pid_t pid,
                          const struct statx *st)
{
    const bool is_module = text_ends_with(real, ".py");
    const char *member = is_module ? "module" : "stamp";
    const json_t *known = json_object_get(record->files, real);
    json_auto_t *version = is_module ? describe_module_version(st) : file_describe_stamp(fd, real);
    json_auto_t *entry = NULL;

    if (known && (json_equal(version, json_object_get(known, member)) ||
                  json_object_get(known, "own") || !is_replaced_by_reader(known, pid)))
        return;
    entry = json_build("{si sO*}", "reader", (int)pid, "link", json_object_get(known, "link"));
    record->has_new_modules |= is_module;
    (void)json_object_set(entry, member, version);
    if (is_own_file(record, st))
        (void)json_object_set_new(entry, "own", json_true());
    else if (!is_module && !is_code_or_token(real, fd))
        (void)fingerprint_take(entry, fd, st->stx_size > READ_SMALL_BYTES, &record->budget);
    read_names_add_text(&record->names, pid, real, fd);
    (void)json_object_set_nocheck(record->files, real, entry);
    if (json_object_size(record->files) >= READ_LASTING_FILES_MAXIMUM)
        prune_read_files(record);
}

/* Python reads DIR/__pycache__/NAME.TAG.pyc instead of DIR/NAME.py as long as that has not changed.
 */
static void add_python_source(struct read_record *record, const char *real, const char *folder,
                              pid_t pid)
{
    const char *name = folder + strlen(BYTECODE_FOLDER);
    CLEANUP(free_ptr)
    char *source =
        text_format("%.*s/%.*s.py", (int)(folder - real), real, (int)strcspn(name, "."), name);
    CLEANUP(close_fd) int handle = file_open_in_root(record->names.root, source, O_PATH, 0);
    struct statx st;

    if (handle >= 0 && stat_regular_file(handle, &st))
        add_read_file(record, source, handle, pid, &st);
}

static void add_closed_file(struct read_record *record, int fd, pid_t pid)
{
    CLEANUP(free_ptr)
    char *real = record->has_plain_paths ? fd_path(fd) : model_real_path(record->names.root, fd);
    const char *bytecode = real ? strstr(real, BYTECODE_FOLDER) : NULL;
    struct statx st;

    if (!real)
        return;
    /* It was replaced or removed while it was open, or since. */
    if (text_ends_with(real, DELETED_SUFFIX))
        real[strlen(real) - strlen(DELETED_SUFFIX)] = 0;
    if (bytecode && text_ends_with(real, ".pyc"))
        add_python_source(record, real, bytecode, pid);
    else if (!bytecode && stat_regular_file(fd, &st))
        add_read_file(record, real, fd, pid, &st);
}

void read_record_add(struct read_record *record, int fd, pid_t pid, bool was_written)
{
    struct statx st;

    if (!was_written)
        add_closed_file(record, fd, pid);
    else if (stat_regular_file(fd, &st))
        remember_written_inode(record, &st);
}

void read_record_inherit(struct read_record *record, const json_t *list)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        json_t *entry = json_array_get(list, i);
        CLEANUP(free_ptr) char *real = read_file_real_path(entry);
        json_t *again = json_object_get(record->files, real);

        if (!real)
            continue;
        (void)json_object_set_new(again ? again : entry, "inherited", json_true());
        if (json_object_get(entry, "real"))
            (void)json_object_set(again ? again : entry, "link", json_object_get(entry, "path"));
        if (!again)
            (void)json_object_set_nocheck(record->files, real, entry);
    }
    record->is_full |= json_object_size(record->files) > READ_LASTING_FILES_MAXIMUM;
}

/* Whether the workload has written the file that has this path now. */
static bool is_own_path(const struct read_record *record, const char *real)
{
    CLEANUP(close_fd) int handle = file_open_in_root(record->names.root, real, O_PATH, 0);
    struct statx st;

    return handle >= 0 && stat_regular_file(handle, &st) && is_written_inode(record, &st);
}

/* The member "link" is the path by which a file was opened, if that is not its real one. Settings
 * may be closed only after the files that they name, so it is not known at once. If the link has
 * changed and its reader has followed it again, the later file takes it. */
static void follow_file_link(struct read_record *record, const char *real, json_t *entry)
{
    CLEANUP(free_ptr) char *known = json_read_name(json_object_get(entry, "link"));
    CLEANUP(free_ptr)
    char *path = known ? STEAL_PTR(known) : read_names_find_path(&record->names, real);
    CLEANUP(free_ptr)
    char *now = text_equal(path, real) ? NULL : read_names_resolve(&record->names, path);
    json_t *later = text_equal(now, real) ? NULL : json_object_get(record->files, now);

    if (later &&
        is_replaced_by_reader(entry, (pid_t)json_integer_value(json_object_get(later, "reader")))) {
        (void)json_object_set_new(later, "link", json_build_name(path));
        (void)json_object_del(record->files, real);
    } else if (!text_equal(path, real)) {
        (void)json_object_set_new(entry, "link", json_build_name(path));
    }
}

/* If the module has changed since, its former contents are unknown, and no file matches. A link
 * beside a compiled module must not get us to hash a file that the workload can't read. */
static void take_module_fingerprint(struct read_record *record, const char *real, json_t *entry)
{
    CLEANUP(close_fd)
    int handle = file_open_beneath(record->names.root, real + 1, O_PATH, 0), fd = -1;
    const bool is_link = handle == -ELOOP;
    json_auto_t *version = NULL;
    struct statx st = {0};

    if (is_link)
        handle = file_open_in_root(record->names.root, real, O_PATH, 0);
    if (handle >= 0 && stat_regular_file(handle, &st))
        version = describe_module_version(&st);
    if (!json_equal(version, json_object_get(entry, "module"))) {
        (void)json_object_set_new(entry, "digest", json_string(""));
        return;
    }
    fd = is_link && !(st.stx_mode & S_IROTH) ? -EACCES : file_reopen(handle);
    (void)json_object_set_new(entry, "stamp", file_describe_stamp(handle, real));
    if (fd >= 0)
        (void)fingerprint_take(entry, fd, st.stx_size > READ_SMALL_BYTES, &record->budget);
}

void read_record_hash_modules(struct read_record *record)
{
    const char *real;
    json_t *entry;

    json_object_foreach(record->files, real, entry)
    {
        if (json_object_get(entry, "module") && !json_object_get(entry, "own") &&
            !fingerprint_exists(entry))
            take_module_fingerprint(record, real, entry);
    }
    record->has_new_modules = false;
}

static json_t *describe_read_file(const struct read_record *record, const char *real, json_t *entry)
{
    static const char *const private_members[] = {"link", "module", "reader", "inherited", "mode"};
    const unsigned facts = FACT_READ | FACT_FILE | read_names_find_facts(&record->names, real);
    json_t *described = json_build("{so}", "path", json_build_name(real));

    if (json_object_get(entry, "own") || is_own_path(record, real))
        return described;
    (void)json_object_update_missing(described, entry);
    for (size_t i = 0; i < sizeof private_members / sizeof *private_members; i++)
        (void)json_object_del(described, private_members[i]);
    if (json_object_get(entry, "link")) {
        (void)json_object_set(described, "path", json_object_get(entry, "link"));
        (void)json_object_set_new(described, "real", json_build_name(real));
    }
    if (pattern_matches_any(real, passing_files) ||
        (!json_object_get(entry, "inherited") &&
         (exemption_find(EXEMPT_LOG, real) ||
          path_rule_choose(real, facts).demand == DEMAND_NOTHING)))
        (void)json_object_set_new(described, "exempt", json_true());
    return described;
}

json_t *read_record_describe(struct read_record *record)
{
    json_t *list = json_array(), *entry;
    const char *real;
    void *next;

    read_names_resolve_caches(&record->names, NULL);
    read_record_hash_modules(record);
    json_object_foreach_safe(record->files, next, real, entry)
        follow_file_link(record, real, entry);
    json_object_foreach(record->files, real, entry)
    {
        (void)json_array_append_new(list, describe_read_file(record, real, entry));
    }
    return list;
}
