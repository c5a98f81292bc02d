/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds files that the restored processes will write to while another process does so, too: the
 * source after a checkpoint with --leave-running, or an earlier copy. Both have positions and
 * buffers of their own, so each overwrites the data of the other. Some servers share files on
 * purpose, which is why this is a note and not an error.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/proc/descriptors.h"
#include "base/proc/maps.h"
#include "base/proc/process.h"
#include "base/proc/uuid-clock.h"
#include "host/criu/images/images.h"
#include "host/state/remap.h"
#include "operations/restore/steps.h"
#include "operations/restore/tree.h"

/* A machine can have a million open files. The copies are usually the newest processes, which are
 * looked at first. The limit is processor time, or a busy machine would leave none. */
static const double search_seconds = 0.1;

enum { ANCESTORS_MAXIMUM = 16 };

struct written_file {
    char *name;
    bool appended; /* written only at its end */
    struct statx identity;
};

struct written_files {
    struct written_file *files; /* sorted by identity */
    size_t count;
    bool may_be_mapped; /* one is also open for reading, as mmap(2) requires */
};

static void written_files_done(struct written_files *written)
{
    for (size_t i = 0; i < written->count; i++)
        free(written->files[i].name);
    free(written->files);
}

static int compare_numbers(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static int compare_identities(const void *a, const void *b)
{
    const struct statx *one = &((const struct written_file *)a)->identity;
    const struct statx *other = &((const struct written_file *)b)->identity;
    int inodes = compare_numbers(one->stx_ino, other->stx_ino);
    int majors = compare_numbers(one->stx_dev_major, other->stx_dev_major);

    if (inodes != 0)
        return inodes;
    return majors != 0 ? majors : compare_numbers(one->stx_dev_minor, other->stx_dev_minor);
}

static bool writes_file_of_others(const struct restore_present_files *present,
                                  const struct criu_file *file)
{
    return file->written && file->opened && !file->socket && !file_is_uuid_clock(file->name) &&
           !text_starts_with(file->name, "/proc/") && !text_starts_with(file->name, "/sys/") &&
           (!present->includes || present->includes(file->name, present->context)) &&
           !strstr(file->name, "/" LINK_REMAP_PREFIX);
}

static bool identify_regular_file(int directory, const char *path, struct statx *ret)
{
    /* Reads the identity from the kernel's memory: a file server that doesn't answer must not block
     * the restore. */
    return statx(directory, path, AT_STATX_DONT_SYNC | AT_EMPTY_PATH, STATX_TYPE | STATX_INO,
                 ret) == 0 &&
           S_ISREG(ret->stx_mode);
}

/* Only the manifest says which files were mapped for writing without being open. */
static void mark_mapped_files(const struct restore *restore, struct criu_file *files, size_t count)
{
    const json_t *list = json_object_get(snapshot_manifest(restore->snapshot), "opened");

    for (size_t i = 0; count > 0 && i < json_array_size(list); i++) {
        const json_t *entry = json_array_get(list, i);
        CLEANUP(free_ptr) char *path = json_read_name(json_object_get(entry, "path"));
        const struct criu_file *file = path ? criu_files_find(files, count, path) : NULL;

        if (file && json_is_true(json_object_get(entry, "mapped")))
            files[file - files].written = true;
    }
}

static int list_written_files(const struct restore *restore,
                              const struct restore_present_files *present,
                              struct written_files *written, struct error *error)
{
    struct criu_file *files;
    size_t count;
    int r = criu_images_files(restore->images, &files, &count, error);

    if (r < 0)
        return r;
    mark_mapped_files(restore, files, count);
    for (size_t i = 0; r == 0 && i < count; i++) {
        struct written_file file = {0};
        CLEANUP(close_fd) int fd = -1;

        if (writes_file_of_others(present, &files[i]))
            fd = file_open_in_root(present->root, files[i].name, O_PATH, 0);
        if (fd < 0 || !identify_regular_file(fd, "", &file.identity))
            continue;
        r = ARRAY_GROW(written->files, written->count);
        if (r == 0) {
            file.name = text_copy(files[i].name);
            file.appended = files[i].appended;
            written->may_be_mapped |= files[i].read;
            written->files[written->count++] = file;
        }
    }
    criu_files_free(files, count);
    if (written->count > 0)
        qsort(written->files, written->count, sizeof *written->files, compare_identities);
    return r < 0 ? error_set(error, "out-of-memory", r, "Can't list the open files") : 0;
}

/* Whether data of one of the two is overwritten. Logs that both open for appending can be shared.
 */
static bool overwrites_file(int process, const char *descriptor, const struct written_file *file)
{
    CLEANUP(free_ptr) char *path = text_format("fdinfo/%s", descriptor);
    CLEANUP(close_fd) int fd = openat(process, path, O_RDONLY | O_CLOEXEC);
    struct descriptor info = {0};
    char text[4096];
    ssize_t length = fd < 0 ? -1 : read(fd, text, sizeof text - 1);

    if (length <= 0)
        return false;
    text[length] = 0;
    return descriptor_parse_info(text, &info) == 0 && !(info.flags & O_PATH) &&
           (info.flags & O_ACCMODE) != O_RDONLY && !(file->appended && info.flags & O_APPEND);
}

/* Returns the first of the files that the process writes to as well, or NULL. */
static const struct written_file *find_shared_file(pid_t pid, const struct written_files *written)
{
    CLEANUP(close_fd) int process = -1;
    CLEANUP(close_directory) DIR *descriptors = NULL;
    const struct written_file *found = NULL;
    const struct dirent *entry;
    int fd;

    if (process_open(pid, &process, NULL) < 0)
        return NULL;
    fd = openat(process, "fd", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    descriptors = fd < 0 ? NULL : fdopendir(fd);
    if (!descriptors)
        close_fd(&fd);
    while (!found && descriptors && (entry = readdir(descriptors))) {
        struct written_file open = {0};

        if (identify_regular_file(dirfd(descriptors), entry->d_name, &open.identity))
            found = bsearch(&open, written->files, written->count, sizeof open, compare_identities);
        if (found && !overwrites_file(process, entry->d_name, found))
            found = NULL;
    }
    return found;
}

/* The same for mappings, whose descriptors a process may have closed. */
static const struct written_file *find_shared_mapping(pid_t pid,
                                                      const struct written_files *written)
{
    CLEANUP(mapping_table_done) struct mapping_table table = MAPPING_TABLE_INIT;
    const struct written_file *found = NULL;

    (void)mapping_table_read(pid, &table, NULL);
    for (size_t i = 0; !found && i < table.count; i++) {
        const struct mapping *mapping = &table.mappings[i];
        const struct written_file mapped = {.identity = {.stx_ino = mapping->inode,
                                                         .stx_dev_major = major(mapping->device),
                                                         .stx_dev_minor = minor(mapping->device)}};

        if (mapping->shared && mapping->writable)
            found =
                bsearch(&mapped, written->files, written->count, sizeof mapped, compare_identities);
    }
    return found;
}

/* Describes a process by its workload, which it or one of its ancestors has started. */
static char *describe_writer(const char *state, pid_t pid)
{
    CLEANUP(process_done) struct process process = PROCESS_INIT;
    CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;
    pid_t ancestor = pid;

    for (int i = 0; i < ANCESTORS_MAXIMUM && ancestor > 1; i++) {
        if (workload_of_process(state, ancestor, &workload))
            return text_format("the workload %s (process %d)", workload.name, (int)pid);
        ancestor = process_read(ancestor, &process, NULL) == 0 ? process.ppid : 0;
        process_done(&process);
    }
    return process_read(pid, &process, NULL) < 0
               ? text_format("process %d", (int)pid)
               : text_format("process %d (%s)", (int)pid, process.comm);
}

int restore_check_writers(const struct restore *restore, struct error *error)
{
    const struct restore_present_files *present = &restore->present;
    CLEANUP(written_files_done) struct written_files written = {0};
    CLEANUP(free_ptr) pid_t *pids = NULL;
    const struct written_file *shared = NULL;
    double deadline = clock_thread_seconds() + search_seconds;
    size_t count = 0;
    int r = list_written_files(restore, present, &written, error);

    if (r < 0 || written.count == 0)
        return r;
    r = process_list(&pids, &count, error);
    if (r < 0)
        return r;
    /* The newest processes come first, because a copy is usually one of them. */
    while (!shared && count > 0 && clock_thread_seconds() < deadline) {
        shared = find_shared_file(pids[--count], &written);
        if (!shared && written.may_be_mapped)
            shared = find_shared_mapping(pids[count], &written);
    }
    if (shared) {
        CLEANUP(free_ptr)
        char *writer = describe_writer(restore->options->state, pids[count]);

        reporter_notef(restore->options->reporter,
                       "%s also has %s open for writing, so that data in it gets "
                       "overwritten [file-written-twice]",
                       writer, shared->name);
    }
    return 0;
}
