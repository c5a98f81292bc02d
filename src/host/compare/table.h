/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a snapshot expects of the files of its target. Each row has a path, what is expected there,
 * and what a difference does. A snapshot stores these in several lists, which read-list.h, opened.h
 * and models.h translate into rows. One comparer (compare.h) checks them all.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <sys/stat.h>

#include "base/basic/error.h"

/* What the workload has done with the file. It decides only the wording. */
enum file_origin {
    FILE_WAS_READ,
    FILE_WAS_LOOKED_AT,
    FILE_WAS_WRITTEN,
    FILE_WAS_REWRITTEN, /* after it was read */
    FILE_IS_OPEN,
    FILE_IS_OF_MODEL,
};

enum file_expectation {
    EXPECT_ABSENCE,
    EXPECT_FOLDER, /* with its names, if it was listed */
    EXPECT_LINK,   /* with its target */
    EXPECT_FILE,   /* with any contents, but with its size if that is saved */
    EXPECT_FINGERPRINT,
    EXPECT_IDENTITY, /* as in host/state/file-identity.h */
    EXPECT_FORMER_LINES,
    EXPECT_SAME_LOG,  /* not a later file with its name */
    EXPECT_LIBRARIES, /* as in library-cache.h */
    EXPECT_UNKNOWN,   /* nothing matches it */
};

enum file_effect {
    EFFECT_NONE,
    EFFECT_NOTE_SAMPLED, /* the note "file-sampled" */
    EFFECT_NOTE,
    EFFECT_BRING_BACK, /* from the snapshot; without it there, the restore is refused */
    EFFECT_REFUSE,
};

enum file_difference {
    DIFFERENCE_NONE,
    DIFFERENCE_MISSING,
    DIFFERENCE_DOUBTFUL, /* no other bytes were found, but its times hint at a change */
    DIFFERENCE_CHANGED,
    DIFFERENCE_UNREADABLE,
};

struct file_row {
    char *path;          /* for messages; owned */
    char *real;          /* where it is looked up, if not at `path`; owned */
    bool follows_path;   /* `real` counts only if `path` leads nowhere */
    const int *fd;       /* it is open for reading, or this is the errno of that; or NULL */
    const json_t *saved; /* untrusted; has the details of what is expected */
    enum file_origin origin;
    enum file_expectation expects;
    enum file_effect if_missing, if_doubtful, if_changed;
    bool may_be_denied; /* it is no difference if the workload may not open it */

    /* From the comparer. */
    enum file_difference difference;
    enum file_effect effect;
    json_t *findings; /* sentences, by the paths that they are about */
    json_t *identity; /* as it is now, while its checksum has yet to be read */
};

/* May be zeroed. */
struct file_table {
    struct file_row *rows;
    size_t count;
    int root;                                   /* "/" of the workload */
    const json_t *exempt;                       /* patterns of names that folders may gain */
    const struct file_digests_options *reading; /* for EXPECT_IDENTITY */
    /* Whether all bytes of a file are checked in another way. May be NULL. */
    bool (*is_checked)(const struct stat *st, const void *context);
    const void *context;
};

/* Takes the texts of `row`. Error: "out-of-memory". */
int file_table_add(struct file_table *table, struct file_row row, struct error *error);
void file_table_done(struct file_table *table);

/* Adds a finding about the path of the row, or about one below it. */
void file_row_note(struct file_row *row, const char *path, enum file_difference difference,
                   enum file_effect effect, const char *format, ...)
    __attribute__((format(printf, 5, 6)));

/* Adds the findings of all rows with this effect to an object. */
void file_table_collect(const struct file_table *table, enum file_effect effect, json_t *findings);

/* Returns the sentences of such an object in about `bytes` at most, or NULL if it is empty. The
 * caller frees them. */
char *file_findings_join(json_t *findings, size_t bytes);

/* The same for all rows with this effect. Several differences follow their number, because a
 * message may be cut. */
char *file_table_format(const struct file_table *table, enum file_effect effect, size_t bytes);
