/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that files which the processes had open or mapped have not changed. The memory of the
 * processes depends on their contents: with an older copy a process would overwrite newer data, and
 * with another version of a library it would continue in the middle of a different function. CRIU
 * only compares sizes and build ids.
 *
 * Times can be set, and a write through a mapping need not change them. So small files are compared
 * by a digest of their contents. Others are compared by their time, and by their inode. Another
 * inode proves no change, because the file may be a copy from a backup.
 *
 * Log files that are opened for appending are meant to grow, and are not compared. Neither are the
 * statistics of a JVM in /tmp/hsperfdata_USER. Other temporary files that are only mapped for
 * writing mostly have the same purpose, so their changes only give a note.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <sys/stat.h>

#include "base/basic/error.h"
#include "host/criu/images/images.h"

struct file_identities_request {
    const struct criu_file *files; /* from criu_images_files() */
    const bool *only_mapped; /* for each file, whether it is mapped for writing and not open */
    /* For each file, whether a source that continues has it mapped for writing. NULL: it ends. */
    const bool *stays_mapped;
    size_t count;
    /* Files that the processes only read may differ: each pod has its own secrets, and each node
     * its own copy of a model. */
    bool on_volumes;
    int root; /* "/" as the processes see it */
    /* whether a path is saved with the snapshot */
    bool (*is_saved)(const char *path, const void *context);
    const void *context;
};

/* Whether a path names the file in which a JVM publishes its counters. */
bool file_is_jvm_statistics(const char *path);

/* Returns an entry of the list `opened` with name, size and time. The caller releases it. */
json_t *file_identity_new(const char *path, const struct stat *st);

/* Compares the files with the list. Missing files are ignored: other checks report them. So are
 * output files (criu_file.output) with `append_output`. On success, `*ret_note` describes the first
 * difference that does not prevent a restore, or is NULL; the caller frees it. Errors:
 * "file-changed" or "output-changed", with the first changed file. */
int file_identities_check(const json_t *list, int root, bool append_output, char **ret_note,
                          struct error *error);
