/* SPDX-License-Identifier: Apache-2.0 */
/* The files that the processes have open or mapped (host/state/file-identity.h), and those that
 * they have written and closed, as rows of a table (table.h). */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "base/basic/error.h"
#include "base/basic/reporter.h"

struct opened_files_request {
    const struct file_digests_options *reading; /* it has "/" of the processes */
    struct snapshot *snapshot;
    bool any_files, append_output; /* as in the request of the restore */
    bool checks_models;            /* the restore checks all bytes of the snapshot's model files */
    json_t *aliases; /* gains the alias for each path that needs one (compiled-kernels.h) */
    struct reporter *reporter;
};

/* Checks the lists `opened` and `written`, and reports notes with all differences that don't
 * prevent a restore. The message of an error names all that do. Errors: "file-changed", else
 * "output-changed", else "file-missing"; "snapshot-manifest", and those of file_table_compare(). */
int opened_files_compare(const struct opened_files_request *request, struct error *error);

/* Returns a new object whose keys are the paths of the logs that processes read and append to. */
json_t *opened_files_list_logs(const json_t *manifest);

/* The same for the files of which every byte has to be as it was. */
json_t *opened_files_list_required(const json_t *manifest);
