/* SPDX-License-Identifier: Apache-2.0 */
/* Checks files that can't be found by their path, because it was deleted or is covered by a mount.
 * CRIU opens files by path. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/restricted-files.h"
#include "base/proc/uuid-clock.h"
#include "host/state/kept-files.h"
#include "host/state/remap.h"
#include "host/workload/own-files.h"
#include "host/workload/supervisor.h"
#include "operations/capture/preflight/inspection.h"

#define DELETED " (deleted)"
#define GHOST_LIMIT_DEFAULT ((uint64_t)1 << 20)
#define MQUEUE_MAGIC 0x19800202

/* A file that a process refers to by a descriptor, a mapping or its current directory. */
struct used_file {
    char where[48];   /* "descriptor 3" */
    const char *path; /* path as shown in /proc */
    char link[64];    /* link to the file, relative to /proc/<pid> */
    int mount;
    dev_t device;
    uint64_t inode;
    unsigned links;
    uint64_t stored_bytes;
    bool directory, deleted;
};

/* Opens a path as the process sees it. Symbolic links can't lead out of its root directory. */
static int open_in_process_root(const struct inspected *inspected, const char *path, int flags)
{
    CLEANUP(close_fd)
    int root = openat(inspected->directory, "root", O_PATH | O_DIRECTORY | O_CLOEXEC);

    return root < 0 ? -errno : file_open_in_root(root, path, flags, 0);
}

static bool mount_known(const struct inspection *inspection, int id)
{
    for (size_t i = 0; i < inspection->mounts_count; i++) {
        if (mount_table_find(&inspection->mounts[i].table, id))
            return true;
    }
    return false;
}

static bool is_message_queue(const struct inspected *inspected, const struct used_file *file)
{
    CLEANUP(close_fd) int fd = openat(inspected->directory, file->link, O_PATH | O_CLOEXEC);
    struct statfs fs;

    return fd >= 0 && fstatfs(fd, &fs) == 0 && fs.f_type == MQUEUE_MAGIC;
}

static void check_mount(struct inspection *inspection, const struct inspected *inspected,
                        const struct used_file *file)
{
    if (text_starts_with(file->path, "/secretmem"))
        return; /* check_descriptors() and check_mappings() report this */
    /* Shared anonymous memory, opened through /proc/PID/map_files. CRIU saves it like a memfd. */
    if (file->deleted && text_starts_with(file->path, "/dev/zero"))
        return;
    if (is_message_queue(inspected, file))
        finding_add(inspection, "message-queue", PREFLIGHT_REFUSE, inspected->process, NULL,
                    "%s is the POSIX message queue %s", file->where, file->path);
    else
        finding_add(
            inspection, "lost-mount", PREFLIGHT_REFUSE, inspected->process, NULL,
            "%s is %s on a file system that is not mounted in the mount namespace of the process",
            file->where, file->path);
}

/* Reports a file whose path leads to another file, or to none, because something is mounted over
 * it. */
static void check_hidden(struct inspection *inspection, const struct inspected *inspected,
                         const struct used_file *file)
{
    const struct mount_table *mounts = inspection_mounts(inspection, inspected);
    const struct mount *holder = mounts ? mount_table_find_path(mounts, file->path) : NULL;
    CLEANUP(close_fd) int fd = -1;
    struct stat st;

    if (!holder || holder->id == file->mount || file->deleted ||
        !inspected_has_plain_root(inspected))
        return;
    fd = open_in_process_root(inspected, file->path, O_PATH | O_NOFOLLOW);
    if (fd >= 0 && fstat(fd, &st) == 0 && st.st_dev == file->device && st.st_ino == file->inode)
        return;
    finding_add(inspection, "hidden-by-mount", PREFLIGHT_REFUSE, inspected->process, NULL,
                "%s is %s, which is hidden by the mount on %s", file->where, file->path,
                holder->point);
}

static bool is_leftover_reported(const struct inspection *inspection, const char *directory)
{
    for (size_t i = 0; i < inspection->report.count; i++) {
        if (text_equal(inspection->report.findings[i].code, "remap-leftover") &&
            text_equal(inspection->report.findings[i].details, directory))
            return true;
    }
    return false;
}

static void check_leftovers(struct inspection *inspection, const struct inspected *inspected,
                            const char *path)
{
    const char *slash = strrchr(path, '/');
    CLEANUP(free_ptr) char *directory = text_copy(path);
    CLEANUP(close_directory) DIR *stream = NULL;
    const struct dirent *entry;
    int fd;

    if (!slash)
        return;
    directory[slash == path ? 1 : slash - path] = 0;
    fd = open_in_process_root(inspected, directory, O_RDONLY | O_DIRECTORY);
    stream = fd < 0 ? NULL : fdopendir(fd);
    if (!stream) {
        close_fd(&fd);
        return;
    }
    while ((entry = readdir(stream))) {
        if (!text_starts_with(entry->d_name, LINK_REMAP_PREFIX) ||
            is_leftover_reported(inspection, directory))
            continue;
        finding_add(inspection, "remap-leftover", PREFLIGHT_WARN, inspected->process,
                    text_copy(directory), "%s/%s was left behind by an earlier capture", directory,
                    entry->d_name);
        break;
    }
}

static char *plain_path(const char *path)
{
    char *plain = text_copy(path);

    if (text_ends_with(plain, DELETED))
        plain[strlen(plain) - strlen(DELETED)] = 0;
    return plain;
}

/* Handles a file with a deleted name and another hard link. CRIU creates a link link_remap.N beside
 * the deleted name. */
static void check_linked(struct inspection *inspection, const struct inspected *inspected,
                         const struct used_file *file)
{
    CLEANUP(free_ptr) char *path = plain_path(file->path);
    CLEANUP(free_ptr) char *text = text_to_utf8(path);

    if (inspection->request->private_shm && text_starts_with(path, "/dev/shm/"))
        return;
    if (!inspection->request->contained && !text_equal(path, text))
        finding_add(inspection, "deleted-name-bytes", PREFLIGHT_REFUSE, inspected->process, NULL,
                    "%s is %s, a deleted name of a file that still has another name", file->where,
                    text);
    finding_add(inspection, "deleted-name", PREFLIGHT_NOTE, inspected->process, NULL,
                "%s is %s, a deleted name of a file that still has another name", file->where,
                path);
    check_leftovers(inspection, inspected, path);
}

static void check_deleted(struct inspection *inspection, const struct inspected *inspected,
                          const struct used_file *file)
{
    uint64_t limit = inspection->request->ghost_limit;

    limit = limit ? limit : GHOST_LIMIT_DEFAULT;
    if (file->links > 0) {
        check_linked(inspection, inspected, file);
    } else if (file->stored_bytes > limit) {
        CLEANUP(free_ptr) char *size = text_bytes(file->stored_bytes);
        CLEANUP(free_ptr) char *maximum = text_bytes(limit);

        finding_add(inspection, "deleted-file-large", PREFLIGHT_REFUSE, inspected->process, NULL,
                    "%s is the deleted file %s of %s; the limit is %s", file->where, file->path,
                    size, maximum);
    }
}

/* A container's changed files are all saved. Its volumes must exist at a restore, but an emptyDir
 * is empty then. */
static bool is_saved_with_tree(const struct inspection *inspection, const char *path)
{
    const struct mount_table *mounts = inspection->request->container_mounts;
    const struct mount *holder = mounts ? mount_table_find_path(mounts, path) : NULL;

    if (inspection->request->contained)
        return !holder || !holder->empty_dir;
    return text_starts_with(path, SUPERVISOR_DIRECTORY "/") ||
           (inspection->request->private_shm && text_starts_with(path, "/dev/shm/"));
}

/* Adds a path to a set. Several processes may have a file open; one finding is enough. */
static bool was_path_seen(json_t **set, const char *path)
{
    if (!*set)
        *set = json_object();
    if (json_object_get(*set, path))
        return true;
    (void)json_object_set_new_nocheck(*set, path, json_true());
    return false;
}

/* Reports temporary files that are too large to be saved with the snapshot
 * (host/state/kept-files.h). */
static void check_temporary(struct inspection *inspection, const struct inspected *inspected,
                            const struct used_file *file)
{
    const struct mount_table *mounts = inspection->request->container_mounts;
    const struct created_files *created = inspection->request->created;
    const bool own = created && own_files_contain(created->own.saved, file->path);
    CLEANUP(close_fd) int store = -1, directory = -1;
    CLEANUP(free_ptr) char *size = text_bytes(file->stored_bytes);

    if (file->deleted || !kept_file_is_temporary(file->path, mounts) ||
        is_saved_with_tree(inspection, file->path) ||
        was_path_seen(&inspection->temporary_files, file->path))
        return;
    if (file->directory) {
        directory = open_in_process_root(inspected, file->path, O_RDONLY | O_DIRECTORY);
        store =
            inspection->request->store ? open(inspection->request->store, O_PATH | O_CLOEXEC) : -1;
        if (directory >= 0 && !own && !kept_directory_is_small(directory, store))
            finding_add(inspection, "temporary-directory-large", PREFLIGHT_NOTE, inspected->process,
                        NULL, "%s is %s", file->where, file->path);
        return;
    }
    if (file->stored_bytes <= kept_file_limit(file->path, mounts, false) &&
        file->stored_bytes <= KEPT_FILES_MAXIMUM - inspection->temporary_bytes)
        inspection->temporary_bytes += file->stored_bytes;
    else if (!own)
        finding_add(inspection, "temporary-file-large", PREFLIGHT_WARN, inspected->process, NULL,
                    "%s is %s, of %s", file->where, file->path, size);
}

/* A program may have thousands of deleted files. */
static bool was_directory_checked(struct inspection *inspection, const char *path)
{
    CLEANUP(free_ptr) char *directory = text_copy(path);

    *strrchr(directory, '/') = 0;
    return was_path_seen(&inspection->deleted_directories, directory);
}

static void check_used_file(struct inspection *inspection, const struct inspected *inspected,
                            const struct used_file *file)
{
    if (file->mount >= 0 && !mount_known(inspection, file->mount)) {
        check_mount(inspection, inspected, file);
        return;
    }
    if (process_tree_has_inner_file(&inspection->tree, file->path))
        finding_add(inspection, "proc-file", PREFLIGHT_REFUSE, inspected->process, NULL, "%s is %s",
                    file->where, file->path);
    if (!file->deleted && is_own_file_in_dev(inspection, file->mount, file->inode))
        finding_add(inspection, "file-in-dev", PREFLIGHT_REFUSE, inspected->process, NULL,
                    "%s is %s", file->where, file->path);
    check_hidden(inspection, inspected, file);
    check_temporary(inspection, inspected, file);
    if (file->deleted && !file->directory)
        check_deleted(inspection, inspected, file);
    if (file->deleted && file->links == 0 && !text_starts_with(file->path, "/proc/") &&
        file->path[0] == '/' && !was_directory_checked(inspection, file->path))
        check_directory_of(inspection, inspected, "deleted-file-directory", file->where,
                           file->path);
}

bool is_private_file(const struct inspection *inspection, const char *path)
{
    const struct preflight_request *request = inspection->request;
    const struct mount *holder =
        request->container_mounts ? mount_table_find_path(request->container_mounts, path) : NULL;

    return (request->is_saved && request->is_saved(path, request->context)) ||
           (request->created && own_files_contain(request->created->own.saved, path)) ||
           (holder && holder->empty_dir);
}

/* Reports files that may change after the snapshot. CRIU compares the size of every file that it
 * opens again. */
static void check_written(struct inspection *inspection, const struct inspected *inspected,
                          const struct descriptor *descriptor)
{
    if (descriptor->kind == DESCRIPTOR_FILE && inspection->request->leave_running &&
        (descriptor->flags & O_ACCMODE) != O_RDONLY && !(descriptor->flags & O_PATH) &&
        !descriptor->deleted && !text_starts_with(descriptor->target, "/proc/") &&
        !text_starts_with(descriptor->target, "/sys/") && !file_is_uuid_clock(descriptor->target) &&
        !is_private_file(inspection, descriptor->target))
        finding_add(inspection, "file-written", PREFLIGHT_WARN, inspected->process, NULL,
                    "descriptor %d is open for writing to %s", descriptor->fd, descriptor->target);
}

static bool is_opened_by_path(enum descriptor_kind kind)
{
    return kind == DESCRIPTOR_FILE || kind == DESCRIPTOR_DIRECTORY || kind == DESCRIPTOR_FIFO ||
           kind == DESCRIPTOR_CHARACTER_DEVICE;
}

static void check_descriptor_file(struct inspection *inspection, const struct inspected *inspected,
                                  const struct descriptor *descriptor)
{
    struct used_file file = {
        .path = descriptor->target,
        .mount = descriptor->mount,
        .device = descriptor->device,
        .inode = descriptor->inode,
        .links = descriptor->links,
        .stored_bytes = descriptor->stored_bytes,
        .directory = descriptor->kind != DESCRIPTOR_FILE,
        .deleted = descriptor->deleted,
    };

    (void)snprintf(file.where, sizeof file.where, "descriptor %d", descriptor->fd);
    (void)snprintf(file.link, sizeof file.link, "fd/%d", descriptor->fd);
    check_used_file(inspection, inspected, &file);
    if (proc_file_is_restricted(descriptor, inspected->process, &inspection->tree,
                                inspection->request->contained))
        finding_add(inspection, "proc-file-restricted", PREFLIGHT_REFUSE, inspected->process, NULL,
                    "%s is %s", file.where, file.path);
}

/* Reads the members of `file` that statx(2) returns for `file->link`. */
static bool stat_used_file(const struct inspected *inspected, struct used_file *file)
{
    struct statx sx;

    if (statx(inspected->directory, file->link, 0, STATX_BASIC_STATS | STATX_MNT_ID, &sx) < 0)
        return false;
    file->mount = sx.stx_mask & STATX_MNT_ID ? (int)sx.stx_mnt_id : -1;
    file->device = makedev(sx.stx_dev_major, sx.stx_dev_minor);
    file->inode = sx.stx_ino;
    file->links = sx.stx_nlink;
    file->stored_bytes = sx.stx_blocks * 512;
    file->directory = !S_ISREG(sx.stx_mode);
    return true;
}

static void check_current_directory(struct inspection *inspection,
                                    const struct inspected *inspected)
{
    struct used_file file = {.where = "its current directory", .link = "cwd"};
    char path[PATH_MAX + sizeof DELETED];
    ssize_t n = readlinkat(inspected->directory, file.link, path, sizeof path - 1);

    if (n < 0 && errno == ENAMETOOLONG)
        finding_add(inspection, "path-too-long", PREFLIGHT_REFUSE, inspected->process, NULL,
                    "its current directory");
    if (n < 0 || !stat_used_file(inspected, &file))
        return;
    path[n] = 0;
    file.path = path;
    file.deleted = text_ends_with(path, DELETED);
    check_used_file(inspection, inspected, &file);
}

/* Checks each mapped file once: a library is mapped in several consecutive pieces. */
static void check_mapped_files(struct inspection *inspection, const struct inspected *inspected)
{
    uint64_t last = 0;

    for (size_t i = 0; i < inspected->mappings.count; i++) {
        const struct mapping *mapping = &inspected->mappings.mappings[i];
        struct used_file file = {.where = "a mapped file", .path = mapping->name};

        if ((mapping->kind != MAPPING_FILE && mapping->kind != MAPPING_DELETED_FILE &&
             mapping->kind != MAPPING_DEVICE) ||
            mapping->inode == last)
            continue;
        last = mapping->inode;
        file.deleted = mapping->kind == MAPPING_DELETED_FILE;
        (void)snprintf(file.link, sizeof file.link, "%s", mapping_link_of(mapping).path);
        /* Everything in /dev counts as a device, also a regular file. */
        if (stat_used_file(inspected, &file) && !file.directory)
            check_used_file(inspection, inspected, &file);
    }
}

static void report_created_files(struct inspection *inspection, const struct created_files *created)
{
    static const char *const codes[] = {"mapped-file-large", "own-files-left-out",
                                        "own-files-unknown"};
    const char *text;
    json_t *code;

    /* A finding outlives the list, so its code has to be a constant. */
    json_object_foreach(created->warnings, text, code)
    {
        for (size_t i = 0; i < sizeof codes / sizeof codes[0]; i++) {
            if (text_equal(json_string_value(code), codes[i]))
                finding_add(inspection, codes[i], PREFLIGHT_WARN, NULL, NULL, "%s", text);
        }
    }
}

void check_files(struct inspection *inspection)
{
    if (inspection->request->created)
        report_created_files(inspection, inspection->request->created);
    FOR_EACH_PROCESS (inspected, inspection) {
        FOR_EACH_DESCRIPTOR (descriptor, inspected) {
            if (is_opened_by_path(descriptor->kind))
                check_descriptor_file(inspection, inspected, descriptor);
            check_written(inspection, inspected, descriptor);
        }
        check_current_directory(inspection, inspected);
        check_mapped_files(inspection, inspected);
    }
}
