/* SPDX-License-Identifier: Apache-2.0 */
/* The files that the source has read, if Stasis has started it (host/reads/recorder.h). */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"
#include "base/proc/open-as.h"

struct capture;
struct read_findings;

#define READ_FILE_CHANGED_NOTE \
    "%s has changed since the workload read it, so a restore that finds it like this is refused"

struct capture_reads {
    json_t *files; /* entries by their real paths; NULL: there is no record */
    /* Only for the complete record of a start (start-record.h): */
    json_t *start;     /* as the recorder has sent it */
    json_t *paths;     /* its further entries, like `files` */
    json_t *patterns;  /* of the paths that may differ */
    json_t *databases; /* from databases_find_open() */
    bool meets_ghosts; /* a comparison would see the names that CRIU gives to deleted files */
    char *problem;     /* why there is no record, or NULL */
    int session;       /* with the recorder, or -1 */
};

enum read_history {
    HISTORY_UNKNOWN, /* it is not in the record */
    HISTORY_USED,    /* the workload has written it or has it open, so it has no fingerprint */
    HISTORY_READ,
    HISTORY_CHANGED, /* since it was read */
};

/* Whether a restore is refused if a file differs. An engine is expected to be what a cold start
 * would be, and any other program to continue where it was. */
bool capture_reads_are_binding(const struct capture *capture);

/* Gets the record, and finds the files that have changed since they were read. Errors: those of
 * helper_run(). */
int capture_reads_take(struct capture *capture, const struct file_opener *opener,
                       struct error *error);

/* Runs read_files_compare() in a helper. The findings have to be freed also after an error. */
int capture_reads_compare(const json_t *document, const struct file_opener *opener,
                          struct read_findings **ret_findings, struct error *error);
void free_read_findings(struct read_findings **findings);

/* `root`: the open "/" of the workload. */
enum read_history capture_reads_find(const struct capture_reads *reads, int root, int fd);

/* Returns a new array with the real paths of the files that may be weights by their size, below a
 * real `folder`. */
json_t *capture_reads_list_large(const struct capture_reads *reads, const char *folder);

/* Leaves a file or the files below a folder out of the snapshot's list, because they are compared
 * in another way. */
void capture_reads_exempt(struct capture_reads *reads, int root, int fd);

/* The same only for the names in a folder. */
void capture_reads_exempt_listing(struct capture_reads *reads, int root, const char *folder);

/* Writes the list into the snapshot, and reports the changed files. Error: "snapshot-write". */
int capture_reads_save(struct capture *capture, struct error *error);

void capture_reads_done(struct capture_reads *reads);
