/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/databases.h"

#include <stdint.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/pattern.h"
#include "host/state/file-digests.h"
#include "host/state/file-uses.h"

#define SQLITE_MAGIC "SQLite format 3"

/* In the header (sqlite.org/fileformat.html). It is 2 with a write-ahead log. */
enum { WRITE_VERSION_OFFSET = 18, ROLLBACK_VERSION = 1 };

/* A database stays empty until its first table is created. */
static bool is_rollback_database(const char *path, int handle, const struct stat *st)
{
    static const char *const names[] = {"*.db", "*.sqlite", "*.sqlite3", NULL};
    CLEANUP(close_fd) int fd = file_reopen(handle);
    char header[WRITE_VERSION_OFFSET + 1];

    if (st->st_size == 0)
        return pattern_matches_any(path, names);
    return pread(fd, header, sizeof header, 0) == sizeof header &&
           memcmp(header, SQLITE_MAGIC, sizeof SQLITE_MAGIC) == 0 &&
           header[WRITE_VERSION_OFFSET] == ROLLBACK_VERSION;
}

json_t *databases_find_open(json_t *uses, int root)
{
    json_t *databases = json_object();

    for (void *at = json_object_iter(uses); at; at = json_object_iter_next(uses, at)) {
        const char *path = json_object_iter_key(at);
        const unsigned use = file_uses_find(uses, path);
        CLEANUP(close_fd) int handle = -1;
        struct stat st;

        if (!(use & FILE_USE_READ) || !(use & FILE_USE_WRITTEN) || use & FILE_USE_LEASED)
            continue;
        handle = file_find_regular(root, path, &st);
        if (handle >= 0 && is_rollback_database(path, handle, &st))
            (void)json_object_set_new_nocheck(databases, path,
                                              json_sprintf("%ju", (uintmax_t)st.st_ino));
    }
    return databases;
}
