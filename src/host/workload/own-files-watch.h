/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the list of a workload's own files (own-files.h). Runs in the supervisor. Nothing here can
 * fail or delay the workload: what the list lacks is reported with it. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/statfs.h>
#include <sys/types.h>

struct watched_directory {
    char *path;        /* without symbolic links */
    const char *mount; /* a directory on the file system: `path`, or "/" */
    struct statfs file_system;
};

struct own_files_watch {
    int events;   /* fanotify(7), or -1 */
    int listener; /* for own_files_read(), or negative */
    struct watched_directory *directories;
    size_t directory_count;
    json_t *unwatched; /* directories whose file system reports no events */
    json_t *paths;     /* the list, as a set */
    json_t *names;     /* for the last part of each path, how many paths have it */
    char *tmpdir;      /* as in OWN_FILES_TMPDIR_MEMBER, or NULL */
    int64_t since;     /* nanoseconds since 1970 */
    bool incomplete;   /* events were lost, or the list was full */
    pid_t mover;       /* it has last moved a file away from a watched directory */
    bool moved_own;    /* whether that file was the workload's */
};

#define OWN_FILES_WATCH_INIT ((struct own_files_watch){.events = -1, .listener = -1})

/* Starts to watch, before the workload has a process. The arguments are those of struct
 * supervisor_plan. The watch lasts as long as this process. */
void own_files_watch_start(struct own_files_watch *watch, const json_t *paths, const char *tmpdir,
                           bool temporary_shm);

/* Returns the temporary directories that a watch could not follow, as a new array of names. */
json_t *own_files_find_unwatched(const char *tmpdir);

/* Handles all events that have occurred until now. */
void own_files_watch_update(struct own_files_watch *watch);

/* Sends the list to a process that has connected to `listener`. Copies may follow, so this also
 * adds the paths to `claims` (path-claims.h). */
void own_files_watch_answer(struct own_files_watch *watch, int claims);
