/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/entrypoint/stale.h"

struct stale stale_file_record(const char *path)
{
    struct stale stale = {.was_there = false};

    stale.was_there = lstat(path, &stale.before) == 0;
    return stale;
}

bool stale_file_was_replaced(const struct stale *stale, const char *path)
{
    struct stat now;

    if (lstat(path, &now) < 0)
        return false;
    /* The inode number is not enough: it can be reused, and a file can be rewritten in place. */
    return !stale->was_there || now.st_ino != stale->before.st_ino ||
           now.st_ctim.tv_sec != stale->before.st_ctim.tv_sec ||
           now.st_ctim.tv_nsec != stale->before.st_ctim.tv_nsec;
}
