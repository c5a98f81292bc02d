/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/model-age.h"

#include <fcntl.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"

/* The start of a process is known to a tick, and a file server has a clock of its own. */
enum { CLOCK_TOLERANCE_USEC = 100000 };

/* Returns the start time of the oldest thread besides the first one, or UINT64_MAX. */
static uint64_t find_oldest_thread(const struct process *process)
{
    CLEANUP(close_fd) int directory = -1;
    CLEANUP(free_ptr) pid_t *threads = NULL;
    uint64_t oldest = UINT64_MAX;
    size_t count = 0;

    if (process->threads > 1 && process_open(process->pid, &directory, NULL) == 0)
        (void)process_threads(directory, &threads, &count, NULL);
    for (size_t i = 0; i < count; i++) {
        const uint64_t start = threads[i] == process->pid ? 0 : process_start_time(threads[i]);

        oldest = start ? MIN(oldest, start) : oldest;
    }
    return oldest;
}

/* A script may download the model and then become the engine by exec, which keeps its start time.
 * But a shell has no threads, and an engine starts some before it reads its model. */
struct engine_start engine_start_of(const struct process_tree *tree)
{
    uint64_t thread = UINT64_MAX, youngest = 0;

    for (size_t i = 0; i < tree->count; i++) {
        const uint64_t start = find_oldest_thread(&tree->processes[i]);

        thread = MIN(thread, start);
        youngest = MAX(youngest, tree->processes[i].start_time);
    }
    return (struct engine_start){
        .usec = (uint64_t)process_start_date(thread == UINT64_MAX ? youngest : thread) / 1000 +
                CLOCK_TOLERANCE_USEC,
        .is_sure = thread != UINT64_MAX};
}

static bool is_after(struct timespec time, uint64_t usec)
{
    return time.tv_sec > 0 &&
           (uint64_t)time.tv_sec * 1000000 + (uint64_t)time.tv_nsec / 1000 > usec;
}

/* Copies keep the time of modification, so the time of the last change counts. But the kubelet
 * changes the group of a whole volume for each pod, which leaves the entries of folders alone. */
static bool is_newer_entry(const struct stat *entry, const struct stat *folder, uint64_t usec)
{
    const bool folder_has_news = is_after(folder->st_mtim, usec);
    const bool was_written = memcmp(&entry->st_mtim, &entry->st_ctim, sizeof entry->st_mtim) == 0;

    if (!is_after(entry->st_ctim, usec))
        return false;
    /* A folder also changes with each of its entries, and a mount point can't be renamed. */
    if (S_ISDIR(entry->st_mode))
        return folder_has_news && !was_written && entry->st_dev == folder->st_dev;
    return is_after(entry->st_mtim, usec) || folder_has_news || !is_after(folder->st_ctim, usec);
}

static bool stat_in_root(int root, const char *path, int flags, struct stat *ret_st)
{
    CLEANUP(close_fd) int fd = file_open_in_root(root, path, O_PATH | flags, 0);

    return fd >= 0 && fstat(fd, ret_st) == 0;
}

bool path_is_newer_than(int root, const char *path, uint64_t usec)
{
    struct stat folder, entry;

    if (!stat_in_root(root, "/", 0, &folder))
        return false;
    for (const char *end = path; *end;) {
        CLEANUP(free_ptr) char *part = NULL;

        end += 1 + strcspn(end + 1, "/");
        part = text_format("%.*s", (int)(end - path), path);
        if (!stat_in_root(root, part, O_NOFOLLOW, &entry))
            return false;
        if (is_newer_entry(&entry, &folder, usec))
            return true;
        if (!stat_in_root(root, part, 0, &folder))
            return false;
    }
    return false;
}
