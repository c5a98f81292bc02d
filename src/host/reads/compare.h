/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The list of the files that a workload has read (docs/internals/snapshot-format.md), and its
 * comparison with the files that are there now. Their contents are in its memory, so a copy is only
 * right where a cold start would read the same ones.
 */
#pragma once

#include <jansson.h>
#include <sys/stat.h>

#include "base/proc/open-as.h"

/* In a snapshot: {"binding": BOOLEAN, "files": LIST}. The complete record of a start
 * (start-record.h) also has the lists "paths" and "exempt" (compare-paths.h). */
#define READ_FILES_NAME "read-files.json"

/* Member of the manifest, with a complete record: {"open": BOOLEAN}, which says whether the
 * processes have a file open that a restore may bring back where the record would notice it. */
#define START_RECORD_MEMBER "start_record"

/* A start of vLLM's CUDA build reads about 10,000 files, and may look at 30,000 more. */
enum { READ_FILES_MAXIMUM = 500000, READ_PATHS_MAXIMUM = 1000000, READ_NAMES_MAXIMUM = 2000000 };
enum { READ_DOCUMENT_MAXIMUM = 256 << 20 };

/* The record of the files that are read (record.h) stays in memory as long as its workload runs. */
enum { READ_LASTING_FILES_MAXIMUM = 131072 };

/* A restore on another machine has to read as much. Files above READ_SMALL_BYTES are hashed whole
 * until READ_WHOLE_BYTES are used up, and by samples then. */
enum { READ_SMALL_BYTES = 256 << 10, READ_WHOLE_BYTES = 64 << 20, READ_SAMPLES = 64 };

enum read_verdict {
    READ_SAME,
    READ_ABSENT,  /* or it has no fingerprint, or the workload may not open it */
    READ_SAMPLED, /* its samples are the same, but it was written to */
    READ_CHANGED,
    READ_REPLACED,   /* it is an open database, and has another inode */
    READ_UNREADABLE, /* its storage has failed, or a complete record may not open it */
};

/* Whether the text of a document is within the limits of read_files_load(). */
bool read_files_fit(const char *text, size_t length);

/* Reads READ_FILES_NAME, which is untrusted. Errors: "snapshot-read", "snapshot-manifest". */
int read_files_load(int fd, json_t **ret_document, struct error *error);

/* Sets an enum read_verdict for each entry of "files" in a document, and then for each of "paths".
 * The caller must be a leaf, and keeps only the rights of `opener`. Error: "system". */
int read_files_compare(const json_t *document, const struct file_opener *opener,
                       unsigned char *ret_verdicts, struct error *error);

/* Returns the path without links that the file of an entry had, or NULL. The caller frees it. */
char *read_file_real_path(const json_t *entry);

/* Returns a new fingerprint that no file matches. */
json_t *read_file_unknown(void);

/* Returns the member "stamp" for an open file, or NULL if its times don't show changes. */
json_t *read_file_stamp(int fd, const char *real);

/* Whether an entry has the stamp of an open file, of which `st` is the status. */
bool read_file_has_stamp(const json_t *entry, int fd, const char *real, const struct stat *st);
