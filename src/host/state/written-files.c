/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Files that a workload keeps its data in, but does not have open at the checkpoint. An idle
 * database closes its files and remembers their contents. If they change after the checkpoint, for
 * example by an earlier restore of the same snapshot, the restored database overwrites newer data.
 *
 * Databases enter their data directory. So these are files in directories that processes have
 * entered, or one level below, that were written to while the workload ran. Programs, settings and
 * other data that the workload only reads are not among them.
 */
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text-list.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "host/state/exemptions.h"
#include "host/state/file-identity.h"
#include "host/state/kinds.h"

/* The workload is frozen meanwhile, and its directory may be on a slow file server. */
enum { DIRECTORIES_MAXIMUM = 16, ENTRIES_MAXIMUM = 4096, FILES_MAXIMUM = 256 };
enum { SEARCH_USEC = 200000 };
enum { CHECKSUM_BYTES = 64 << 20 }; /* a change only gives a note */
enum { FILE_TIME_MSEC = 20 };       /* the clock of file times may be behind by as much */

struct written_search {
    const struct file_identities_request *opened;
    off_t unread;      /* bytes that may still get checksums */
    int64_t start;     /* of the workload, in milliseconds since 1970 */
    uint64_t deadline; /* by clock_now_usec() */
    size_t entries;
    json_t *list;
};

/* Many programs that have nothing to do with the workload write to these directories. */
static bool is_common_directory(const char *path)
{
    static const char *const common[] = {"/",    "/root",    "/tmp", "/var/tmp",
                                         "/run", "/dev/shm", NULL};

    return text_is_one_of(path, common) || text_starts_with(path, "/proc/") ||
           text_starts_with(path, "/sys/") ||
           (text_starts_with(path, "/home/") && !strchr(path + strlen("/home/"), '/'));
}

static bool is_same_directory(const char *one, const char *other)
{
    struct stat a, b;

    return stat(one, &a) == 0 && stat(other, &b) == 0 && a.st_dev == b.st_dev &&
           a.st_ino == b.st_ino;
}

/* Returns whether the process works in the directory that it was started in, which its environment
 * names. `first`: the first process of the workload. */
static bool is_start_directory(pid_t pid, const char *link, pid_t first)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/environ", (int)pid);
    CLEANUP(free_ptr) char *start = text_format("/proc/%d/cwd", (int)first);
    CLEANUP(free_ptr) char *environment = NULL;
    const char *directory;
    size_t length = 0;

    if (file_read(AT_FDCWD, path, ENVIRONMENT_MAXIMUM, &environment, &length) < 0)
        return false;
    /* A user may have started it anywhere, and other programs write there. A database enters its
     * data directory itself. */
    directory = process_find_variable(environment, length, "PWD");
    if (directory)
        return *directory == '/' && is_same_directory(directory, link);
    /* Programs such as nginx and redis write a title over their environment. The root process of a
     * workload stays in the start directory. */
    return pid != first && is_same_directory(start, link);
}

/* Logs, pid files and caches change with each run, and no program relies on their contents. */
static bool is_ignored_name(const char *name)
{
    return name[0] == '.' || text_equal(name, "__pycache__") || exemption_find(EXEMPT_LOG, name) ||
           exemption_find(EXEMPT_PID_FILE, name) || text_ends_with(name, ".tmp") ||
           text_ends_with(name, ".lock");
}

static int64_t milliseconds_of(const struct timespec *time)
{
    return (int64_t)time->tv_sec * 1000 + time->tv_nsec / 1000000;
}

static void add_written_file(struct written_search *search, int directory, const char *path,
                             const struct stat *st)
{
    json_t *identity;

    if (milliseconds_of(&st->st_mtim) < search->start ||
        criu_files_find(search->opened->files, search->opened->count, path))
        return;
    identity = file_identity_new(path, st);
    if (st->st_size <= search->unread && file_is_readable(search->opened, st)) {
        search->unread -= st->st_size;
        file_identity_add_inode(identity, directory, st);
        (void)json_object_set_new(identity, "checksum", json_null());
    }
    (void)json_array_append_new(search->list, identity);
}

/* Searches an open directory, which it closes, and the directories in it if `levels` is 2. */
static void search_directory(struct written_search *search, int fd, const char *path, int levels)
{
    CLEANUP(close_directory) DIR *directory = fd < 0 ? NULL : fdopendir(fd);
    const struct dirent *entry;
    struct stat st;

    if (!directory)
        close_fd(&fd);
    while (directory && (entry = readdir(directory)) && search->entries < ENTRIES_MAXIMUM &&
           json_array_size(search->list) < FILES_MAXIMUM && clock_now_usec() < search->deadline) {
        CLEANUP(free_ptr) char *name = text_format("%s/%s", path, entry->d_name);

        search->entries++;
        if (is_ignored_name(entry->d_name) ||
            fstatat(dirfd(directory), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) < 0)
            continue;
        if (S_ISREG(st.st_mode))
            add_written_file(search, dirfd(directory), name, &st);
        else if (S_ISDIR(st.st_mode) && levels > 1)
            search_directory(search,
                             openat(dirfd(directory), entry->d_name,
                                    O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW),
                             name, levels - 1);
    }
}

static void search_current_directories(struct written_search *search,
                                       const struct process_tree *tree)
{
    char *seen[DIRECTORIES_MAXIMUM];
    size_t count = 0;

    for (size_t i = 0; i < tree->count && count < DIRECTORIES_MAXIMUM; i++) {
        CLEANUP(free_ptr) char *link = text_format("/proc/%d/cwd", (int)tree->processes[i].pid);
        char path[PATH_MAX];
        ssize_t length = readlink(link, path, sizeof path - 1);
        bool known = false;

        if (length <= 0)
            continue;
        path[length] = 0;
        for (size_t j = 0; !known && j < count; j++)
            known = text_equal(seen[j], path);
        if (known || is_common_directory(path) ||
            is_start_directory(tree->processes[i].pid, link, tree->processes[0].pid))
            continue;
        seen[count++] = text_copy(path);
        search_directory(search, open(link, O_RDONLY | O_DIRECTORY | O_CLOEXEC), path, 2);
    }
    while (count > 0)
        free(seen[--count]);
}

/* Omits open files, which are in the list `opened`; this one has the same form. */
static json_t *written_files_read(const struct process_tree *tree,
                                  const struct file_identities_request *opened)
{
    struct written_search search = {
        .opened = opened,
        .unread = CHECKSUM_BYTES,
        .start = process_start_date(tree->processes[0].start_time) / 1000000 - FILE_TIME_MSEC,
        .deadline = clock_now_usec() + SEARCH_USEC,
        .list = json_array()};

    search_current_directories(&search, tree);
    return search.list;
}

/* The files of a container are restored with it. */
static json_t *save_written_files(const struct state_source *source)
{
    const struct file_identities_request *opened = source->files;

    return opened->mounts ? NULL : written_files_read(source->tree, opened);
}

const struct state_kind state_written_files = {.name = "written", .save = save_written_files};
