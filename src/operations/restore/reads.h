/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the files that the source has read and closed with those of the target
 * (host/compare/read-list.h). A Python server has thousands, so a helper does that while the
 * processes are restored. */
#pragma once

#include "base/proc/open-as.h"
#include "data/copy/helper.h"

struct restore;

struct restore_reads {
    int fd; /* the list in the snapshot; -1: it has none */
    struct helper *helper;
    struct read_findings *findings; /* shared with it */
};

/* Compares the workload's temporary files and its memory limit at once. If the restore could bring
 * another file of a complete record back, this waits for the whole comparison.
 * Errors: "snapshot-read", "reads-unknown", and those of restore_reads_finish(). */
int restore_reads_start(struct restore *restore, const struct file_opener *opener,
                        struct error *error);

/* Whether restore_reads_finish() would not have to wait. */
bool restore_reads_are_compared(const struct restore_reads *reads);

/* Call it before the processes run. A second call does nothing. Errors: "file-changed", and those
 * of read_files_load(). */
int restore_reads_finish(struct restore *restore, struct error *error);

void restore_reads_done(struct restore_reads *reads);
