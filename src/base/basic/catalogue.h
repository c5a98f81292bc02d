/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The catalogue of errors: one row for each code, in catalogue-*.def. Codes are stable, so scripts
 * may match them. `snapshotctl explain CODE` prints a row.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>

/* Whether another attempt can succeed: an optional column of a row. Without it an error is
 * final for its operation. */
enum retry {
    RETRY_AT_ONCE = 1 << 0,         /* a capture met a state that lasts for milliseconds */
    RETRY_IF_PROCESS_ENDS = 1 << 1, /* the same, if the cause is a process that starts or ends */
    RETRY_LATER = 1 << 2,           /* the agent repeats the operation after a pause */
    RETRY_WITH_RUNTIME = 1 << 3,    /* it lasts until the container runtime answers again */
    RETRY_NEVER_IN_POD = 1 << 4,    /* a restore would fail in each container of the pod */
};

struct catalogue_entry {
    const char *code;
    const char *title; /* what is wrong, in a line */
    const char *why;   /* why it happens and why it matters */
    const char *cure;  /* what to do */
    unsigned retry;    /* enum retry */
    /* Optional: what to do if this code keeps `run --auto` from a snapshot, in a few words for its
     * line. "": nothing has to be done, so the line also leaves out a note with this code. */
    const char *hint;
};

/* Whether the row of a code has this flag. False for NULL and for unknown codes. */
bool code_has(const char *code, enum retry flag);

/* Returns the row of a code, or NULL when the code is unknown. */
const struct catalogue_entry *catalogue_find(const char *code);

/* Returns all rows, in the order of the catalogue-*.def files. */
const struct catalogue_entry *catalogue_entries(size_t *ret_count);
