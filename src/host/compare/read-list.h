/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The list of the files that a workload has read (docs/internals/snapshot-format.md), as rows of a
 * table (table.h). Their contents are in its memory, so a copy is only right where a cold start
 * would read the same ones.
 */
#pragma once

#include <jansson.h>

#include "base/proc/open-as.h"
#include "host/compare/table.h"

/* In a snapshot: {"binding": BOOLEAN, "files": LIST}. The complete record of a start also has the
 * lists "paths", "exempt" and "machine" (machine-names.h). */
#define READ_FILES_NAME "read-files.json"

/* Beside it, with a complete record. The first is like it, with the entries of the workload's own
 * temporary files, which have to be compared before a restore puts these in place. The second is
 * only for users: {"ignored": {REASON: PATHS}, "optional": {REASON: PATHS}}. */
#define READ_FIRST_NAME "read-first.json"
#define READ_EXCUSES_NAME "read-excuses.json"

/* Member of the manifest, with a complete record. Its "open" says whether the processes have a file
 * open that a restore may bring back where the record would notice it. Its "services" has the
 * addresses to which the start has connected, and "memory_limit" is true if it has read that. */
#define START_RECORD_MEMBER "start_record"

/* Of the member "type" in "paths". */
#define READ_TYPE_NONE "none"
#define READ_TYPE_FILE "file"
#define READ_TYPE_FOLDER "folder"
#define READ_TYPE_LINK "link"
#define READ_TYPE_UNKNOWN "unknown"

/* A start of vLLM's CUDA build reads about 10,000 files, and may look at 30,000 more. */
enum { READ_FILES_MAXIMUM = 500000, READ_PATHS_MAXIMUM = 1000000, READ_NAMES_MAXIMUM = 2000000 };
enum { READ_DOCUMENT_MAXIMUM = 256 << 20 };

/* The recorder hashes files above READ_SMALL_BYTES whole until READ_WHOLE_BYTES are used up, and by
 * samples then. */
enum { READ_SMALL_BYTES = 256 << 10, READ_WHOLE_BYTES = 64 << 20, READ_SAMPLES = 64 };

/* It is large, and meant for helper_memory(). A text is empty if no file is like that. */
struct read_findings {
    bool is_binding;
    char refused[4096], sampled[4096];
    /* An enum file_difference for each entry of "files", and then for each of "paths". */
    unsigned char differences[READ_FILES_MAXIMUM + READ_PATHS_MAXIMUM];
};

/* Whether the text of a document is within the limits of read_files_load(). */
bool read_files_fit(const char *text, size_t length);

/* Reads READ_FILES_NAME, which is untrusted. Errors: "snapshot-read", "snapshot-manifest". */
int read_files_load(int fd, json_t **ret_document, struct error *error);

/* The caller must be a leaf, and keeps only the rights of `opener`. Errors: "snapshot-manifest",
 * "out-of-memory", "system". */
int read_files_compare(const json_t *document, const struct file_opener *opener,
                       struct read_findings *ret_findings, struct error *error);

/* `is_file`: the entry is of the list "files". */
enum file_expectation read_entry_expectation(const json_t *entry, bool is_file);

/* Returns the path without links that the file of an entry had, or NULL. The caller frees it. */
char *read_file_real_path(const json_t *entry);

/* Returns a new fingerprint that no file matches. */
json_t *read_file_unknown(void);
