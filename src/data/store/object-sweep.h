/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Removes the objects in S3 that no tag needs. Writers on other machines skip objects that exist,
 * and name them in a tag only later. So a sweep announces itself with a tag, and does nothing if it
 * then finds a live upload. A writer that begins afterwards finds the sweep's tag, waits for its
 * end and checks its objects again (data/store/object-reservation.h).
 *
 * An object that a rule of the server keeps, such as an Azure blob with snapshots, is only a note.
 * If the credentials may not delete one, the others are removed before the sweep fails.
 */
#pragma once

#include "data/store/object.h"

struct sweep {
    json_t *removed;        /* the sizes of the objects, by their hexadecimal digests */
    char *obstacle;         /* why other objects remain that could go; else NULL */
    uint64_t refused_bytes; /* of the objects that the store has not let go */
    struct error refusal;   /* for one of them; a missing right comes first */
};

#define SWEEP_INIT ((struct sweep){0})

/* Reads all tags, into an empty list. A version that is deleted meanwhile is there as itself or as
 * trash. It has those that the store refuses, too (tags_read_available()). */
int tags_survey(struct object_store *store, struct tag_list *tags, struct error *error);

/* `tags`: a recent survey, without what the collection removes. Objects that are younger than
 * `grace` stay. The caller releases the result, also after a failure. */
int object_sweep(struct object_store *store, const struct tag_list *tags, uint64_t grace,
                 bool dry_run, struct sweep *sweep, struct error *error);
void sweep_done(struct sweep *sweep);
