/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/kept-files.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/capability.h>
#include <linux/stat.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/files/impersonation.h"
#include "host/files/path.h"
#include "host/files/target.h"

#define TEMPORARY_PREFIX ".stasis-files-"

bool kept_file_is_mount(const struct statx *st)
{
    return (st->stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
}

int kept_file_open_parent(int root, const char *path)
{
    CLEANUP(free_ptr) char *parent = path_parent(path);

    return file_open_beneath(root, *parent ? parent : ".", O_PATH | O_DIRECTORY, 0);
}

struct restore_job {
    int root;
    const struct rootfs_apply_options *options;
    struct rootfs_reader reader;
    bool contents;
    bool (*includes)(const char *path, const void *context); /* NULL: all entries */
    const void *context;
    struct kept_files *made;
    char *unmounted; /* former mount point that is not one here: nothing is created below it */
};

static int add_made_file(struct restore_job *provide, const struct stat *st, const char *path,
                         struct error *error)
{
    struct kept_files *made = provide->made;

    if (ARRAY_GROW(made->files, made->count) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Can't remember /%s", path);
    made->files[made->count++] = (struct kept_file){.path = text_copy(path), .made = *st};
    return 0;
}

static int write_entry(struct rootfs_target *target, const struct rootfs_entry *entry,
                       struct rootfs_reader *reader, struct error *error)
{
    switch (entry->kind) {
    case ENTRY_FILE:
        return rootfs_target_add_file(target, entry, reader, error);
    case ENTRY_DIRECTORY:
        return rootfs_target_add_directory(target, entry, error);
    case ENTRY_SYMLINK:
    case ENTRY_SPECIAL:
        return rootfs_target_add_node(target, entry, error);
    default:
        return error_set(error, "rootfs-archive", EBADMSG,
                         "/%s has a file type that is never saved", entry->path);
    }
}

/* Errors that leave a file missing or as it is: another process has created it meanwhile, or the
 * target doesn't allow it. If the processes need the file, CRIU reports which one is missing. */
static bool is_ignored_error(int r)
{
    return r == -EEXIST || r == -EACCES || r == -EPERM || r == -EROFS || r == -ENOENT;
}

/* Creates the file under a temporary name and then renames it, so that other processes never see
 * half of it. */
static int restore_entry(struct restore_job *provide, int directory,
                         const struct rootfs_entry *entry, struct error *error)
{
    /* Restores in other pods may have the same pid and work in the same volume, so the name needs a
     * random part. */
    uint64_t random = 0;
    ssize_t n = getrandom(&random, sizeof random, 0);
    CLEANUP(free_ptr)
    char *temporary =
        text_format(TEMPORARY_PREFIX "%016" PRIx64, n > 0 ? random : (uint64_t)getpid());
    CLEANUP(rootfs_target_done) struct rootfs_target target = ROOTFS_TARGET_INIT;
    struct rootfs_entry named = *entry;
    struct error problem = ERROR_INIT;
    int r = rootfs_target_open(&target, directory, provide->options, &problem);

    target.temporary = temporary;
    target.adds_only = true;
    named.path = path_name(entry->path);
    if (r == 0)
        r = write_entry(&target, &named, &provide->reader, &problem);
    /* By its time, the next restore tells an empty folder from the lock of another program. */
    if (r == 0 && entry->kind == ENTRY_DIRECTORY)
        (void)utimensat(directory, named.path,
                        (struct timespec[]){{.tv_nsec = UTIME_OMIT}, entry->mtime},
                        AT_SYMLINK_NOFOLLOW);
    if (r == 0)
        return add_made_file(provide, &target.made, entry->path, error);
    if (is_ignored_error(r))
        r = 0;
    else
        error_move(error, &problem);
    error_done(&problem);
    return r;
}

static bool has_same_inode(const struct stat *a, const struct stat *b)
{
    return a->st_ino == b->st_ino && a->st_dev == b->st_dev;
}

static bool was_restored(const struct kept_files *made, const struct stat *st)
{
    for (size_t i = made->count; i-- > 0;) {
        if (has_same_inode(&made->files[i].made, st))
            return true;
    }
    return false;
}

/* An unprivileged target may only get hard links to files that this restore has created. */
static bool may_link_to(const struct restore_job *provide, int first)
{
    const struct credentials *creator = provide->options->creator;
    struct stat st;

    /* An existing file belongs to somebody else, and may be in a directory that the target can't
     * access. */
    return !creator || credentials_reach_all_files(creator) ||
           (fstat(first, &st) == 0 && was_restored(provide->made, &st));
}

static int restore_hard_link(struct restore_job *provide, int directory,
                             const struct rootfs_entry *entry, struct error *error)
{
    CLEANUP(close_fd)
    int first = file_open_beneath(provide->root, entry->target, O_PATH | O_NOFOLLOW, 0);
    char object[32];
    struct stat st;

    if (first < 0 || !may_link_to(provide, first) || fstat(first, &st) < 0 || !S_ISREG(st.st_mode))
        return 0;
    /* The link is made to the open file, through /proc/self/fd: a process may have replaced its
     * name since it was checked. */
    (void)snprintf(object, sizeof object, "/proc/self/fd/%d", first);
    if (linkat(AT_FDCWD, object, directory, path_name(entry->path), AT_SYMLINK_FOLLOW) == 0)
        return add_made_file(provide, &st, entry->path, error);
    return is_ignored_error(-errno) || errno == EXDEV
               ? 0
               : rootfs_apply_error(error, errno, entry->path);
}

static bool is_below_missing_mount(const struct restore_job *provide, const char *path)
{
    size_t length = provide->unmounted ? strlen(provide->unmounted) : 0;

    return length > 0 && strncmp(path, provide->unmounted, length) == 0 && path[length] == '/';
}

static bool is_restored_directory(const struct kept_files *made, int directory)
{
    struct stat st;

    return fstat(directory, &st) == 0 && was_restored(made, &st);
}

static bool is_permitted_for_target(const struct restore_job *provide, int directory,
                                    const struct rootfs_entry *entry)
{
    const struct credentials *creator = provide->options->creator;
    CLEANUP(rootfs_target_done) struct rootfs_target target = ROOTFS_TARGET_INIT;
    struct rootfs_entry named = *entry;

    target.root = directory;
    target.ids = &provide->options->ids;
    named.path = path_name(entry->path);
    if (entry->kind == ENTRY_HARD_LINK)
        named.kind = ENTRY_FILE;
    /* A file may be missing on purpose: /etc/ld.so.preload would change every program. So an
     * unprivileged target only gets files that it could create itself. */
    return !creator || rootfs_entry_is_permitted(&target, &named, creator);
}

static int restore_entry_if_permitted(struct restore_job *provide, int directory,
                                      const struct rootfs_entry *entry, struct error *error)
{
    struct stat st;
    /* Without capabilities, even the owner can't fill a read-only directory. */
    bool opened = creator_is_unprivileged(provide->options->creator) &&
                  fstat(directory, &st) == 0 && !(st.st_mode & S_IWUSR) &&
                  was_restored(provide->made, &st) &&
                  fchmodat(directory, ".", st.st_mode | S_IWUSR, 0) == 0;
    int r = 0;

    if (is_permitted_for_target(provide, directory, entry))
        r = entry->kind == ENTRY_HARD_LINK ? restore_hard_link(provide, directory, entry, error)
                                           : restore_entry(provide, directory, entry, error);
    if (opened && fchmodat(directory, ".", st.st_mode, 0) < 0 && r == 0)
        r = rootfs_apply_error(error, errno, entry->path);
    return r;
}

static int restore_entry_if_missing(struct restore_job *provide, const struct rootfs_entry *entry,
                                    struct error *error)
{
    CLEANUP(close_fd) int directory = -1;
    struct statx st;
    bool exists;

    if (!*entry->path || is_below_missing_mount(provide, entry->path))
        return 0;
    directory = kept_file_open_parent(provide->root, entry->path);
    if (directory < 0)
        return 0;
    exists = name_stat(directory, path_name(entry->path), &st) == 0;
    if (entry->kind == ENTRY_MOUNT_POINT) {
        if (!exists || !kept_file_is_mount(&st)) {
            free(provide->unmounted);
            provide->unmounted = text_copy(entry->path);
        }
        return 0;
    }
    if (exists || (provide->contents && !is_restored_directory(provide->made, directory)))
        return 0;
    return restore_entry_if_permitted(provide, directory, entry, error);
}

static int restore_entry_or_alias(struct restore_job *provide, struct rootfs_entry entry,
                                  struct error *error)
{
    CLEANUP(free_ptr) char *whole = text_format("/%s", entry.path);
    const char *alias = json_string_value(json_object_get(provide->options->aliases, whole));

    if (alias)
        entry.path = alias + 1;
    return restore_entry_if_missing(provide, &entry, error);
}

static int restore_missing_entries(struct restore_job *provide, int archive, struct error *error)
{
    struct rootfs_entry entry;
    int r = rootfs_reader_open(&provide->reader, archive, ROOT_OF_TREE, provide->options, error);

    while (r == 0 && (r = rootfs_reader_next(&provide->reader, &entry, error)) > 0)
        r = !provide->includes || provide->includes(entry.path, provide->context)
                ? restore_entry_or_alias(provide, entry, error)
                : 0;
    rootfs_reader_done(&provide->reader);
    free(provide->unmounted);
    return r;
}

static int restore_as_creator(struct restore_job *provide, int archive, struct error *error)
{
    CLEANUP(impersonation_end) struct impersonation impersonation = IMPERSONATION_INIT;
    int r = impersonate_creator(&provide->options->ids, provide->options->creator, &impersonation);

    return r < 0
               ? error_set(error, "system", r, "Can't take on the credentials of the target's user")
               : restore_missing_entries(provide, archive, error);
}

int kept_files_restore(int archive, int root, const struct rootfs_apply_options *options,
                       bool contents, struct kept_files *made, struct error *error)
{
    struct restore_job provide = {
        .root = root, .options = options, .contents = contents, .made = made};
    int r = restore_as_creator(&provide, archive, error);

    return r < 0 ? error_wrap(error, r, "Can't restore a file that the processes had open") : 0;
}

int kept_files_restore_some(int archive, int root, const struct credentials *creator,
                            bool (*includes)(const char *, const void *), const void *context,
                            struct kept_files *made, struct error *error)
{
    const struct rootfs_apply_options options = {.creator = creator};
    struct restore_job provide = {
        .root = root, .options = &options, .includes = includes, .context = context, .made = made};
    int r = restore_as_creator(&provide, archive, error);

    return r < 0 ? error_wrap(error, r, "Can't restore a temporary file") : 0;
}

/* Opens a regular file if nobody has changed it since it was restored, nor has it open. */
static int open_unused(int directory, const char *name, const struct stat *made)
{
    CLEANUP(close_fd) int fd = name_open_file(directory, name);
    struct stat st;

    if (fd < 0 || fstat(fd, &st) < 0 || !has_same_inode(&st, made) || st.st_size != made->st_size ||
        st.st_mtim.tv_sec != made->st_mtim.tv_sec || st.st_mtim.tv_nsec != made->st_mtim.tv_nsec)
        return -1;
    /* The kernel grants this lease only if nobody else has the file open or mapped (fcntl(2)). Some
     * network file systems never grant one, and then the file stays. The lease ends with the
     * descriptor. If a process opens the file before that, this one gets a signal, so it has to be
     * one that is ignored. */
    return fcntl(fd, F_SETSIG, SIGURG) == 0 && fcntl(fd, F_SETLEASE, F_WRLCK) == 0 ? steal_fd(&fd)
                                                                                   : -1;
}

static void remove_unused(int directory, const char *name, const struct stat *made)
{
    CLEANUP(close_fd) int fd = -1;
    struct stat st;

    if (fstatat(directory, name, &st, AT_SYMLINK_NOFOLLOW) < 0 || !has_same_inode(&st, made))
        return;
    if (S_ISREG(st.st_mode))
        fd = open_unused(directory, name, made);
    if (!S_ISREG(st.st_mode) || fd >= 0)
        (void)unlinkat(directory, name, S_ISDIR(st.st_mode) ? AT_REMOVEDIR : 0);
}

void kept_files_remove(const struct kept_files *files, int root)
{
    /* In reverse order of creation, so that a directory is emptied before it is removed. */
    for (size_t i = files->count; i-- > 0;) {
        const struct kept_file *file = &files->files[i];
        CLEANUP(close_fd) int directory = kept_file_open_parent(root, file->path);

        if (directory >= 0)
            remove_unused(directory, path_name(file->path), &file->made);
    }
}

void kept_files_done(struct kept_files *files)
{
    for (size_t i = 0; i < files->count; i++)
        free(files->files[i].path);
    free(files->files);
    *files = KEPT_FILES_INIT;
}
