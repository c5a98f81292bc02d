/* SPDX-License-Identifier: Apache-2.0 */
/* Describes a snapshot for people. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdio.h>

#include "data/snapshot/footprint.h"

struct inspection {
    const struct snapshot *snapshot;
    struct footprint footprint;
    struct error problem; /* has a code if `footprint` is not known */
};

/* Each returns a line of text, which the caller frees. */
char *inspection_footprint(const struct inspection *inspection);
char *inspection_protection(const struct inspection *inspection);

/* For a terminal. `verbose`: also lists all files and digests. */
void inspect_text(FILE *stream, const struct inspection *inspection, bool verbose);

/* As one HTML page that works offline and contains no scripts. */
void inspect_page(FILE *stream, const struct inspection *inspection);

/* Returns the object of `inspect --reads --json`. Errors: "reads-unknown", and those of reading a
 * file of the snapshot. */
int inspect_reads_describe(const struct snapshot *snapshot, json_t **ret_record,
                           struct error *error);
void inspect_reads_print(FILE *stream, const json_t *record);

struct manifest;
struct manifest_file;

/* All files, largest first. The caller frees the array; the files belong to `contents`. */
const struct manifest_file **files_by_size(const struct manifest *contents);
