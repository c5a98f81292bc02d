/* SPDX-License-Identifier: Apache-2.0 */
/* Limits how many directories of ended work the state directory keeps. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

struct retention {
    size_t kept; /* number of directories that stay: the newest ones */
    /* Name of the file in each directory whose last change gives the age; "." for the directory
     * itself. A directory without this file is incomplete, and always removed. */
    const char *dated_by;
    /* Returns whether a directory is in use. Those stay, and don't count. NULL: none is. */
    bool (*is_used)(void *context, const char *name);
    /* Removes a directory. NULL: directory_remove_all(). */
    void (*remove)(void *context, const char *name);
    void *context;
};

/* Applies the rules to all directories in `parent` (an open directory) whose names don't begin with
 * a dot. Ignores errors: what can't be removed now is removed later. */
void retention_apply(int parent, const struct retention *retention);
