/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that files which the processes had open or mapped have not changed. The memory of the
 * processes depends on their contents: with an older copy a process would overwrite newer data, and
 * with another version of a library it would continue in the middle of a different function. CRIU
 * only compares sizes.
 *
 * Some files are not compared. Log files that are opened for appending are meant to grow. A file in
 * a temporary directory that is only mapped for writing publishes the state of a running program,
 * such as /tmp/hsperfdata_USER of a JVM.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "basic/error.h"
#include "criu/images/images.h"

struct file_times_request {
    const struct criu_file *files; /* from criu_images_files() */
    const bool *only_mapped; /* for each file, whether it is mapped for writing and not open */
    size_t count;
    bool only_written; /* omit files that the processes only read */
    int root;          /* "/" as the processes see it */
    /* whether a path is saved with the snapshot */
    bool (*is_saved)(const char *path, const void *context);
    const void *context;
};

/* Reads sizes and times while the processes are stopped. Returns a list for the manifest: [{"path",
 * "size", "modified", "output"}]. The caller releases it. */
json_t *file_times_read(const struct file_times_request *request);

/* Compares the files with the list. Missing files are ignored: other checks report them. So are
 * output files (criu_file.output) with `append_output`. Errors: "file-changed" or "output-changed",
 * with the first changed file. */
int file_times_check(const json_t *list, int root, bool append_output, struct error *error);
