/* SPDX-License-Identifier: Apache-2.0 */
/* Distinguishes new files from old ones. Other programs create files to notify this process, in
 * volumes that outlive the container. A file from before its start must be ignored. */
#pragma once

#include <stdbool.h>
#include <sys/stat.h>

struct stale {
    struct stat before;
    bool was_there;
};

/* Records the file at `path`, if any, as old. */
struct stale stale_file_record(const char *path);

/* Whether a file exists at `path` and is not the old one. */
bool stale_file_was_replaced(const struct stale *stale, const char *path);
