/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives a copy the files that its source has created in temporary directories
 * (host/workload/own-files.h). While no other workload uses them, they are the files of the
 * machine, where other programs reach them. Otherwise they are private
 * (host/workload/private-view.h). Private to src/operations/restore.
 *
 * In a directory with private files, new entries of other programs appear after a moment, and an
 * open log is shared. Files that the source or the first copy has created after the checkpoint are
 * hidden only if that workload still runs, has the same state directory, and was there first. A
 * copy can't be saved while it has another program's file open that was removed. If it has other
 * files open for writing, a lock among its temporary files still excludes a second copy, because
 * the lock may guard these files.
 */
#pragma once

#include "base/proc/sockets.h"
#include "host/workload/private-view.h"
#include "operations/restore/earlier-files.h"
#include "operations/restore/steps.h"

struct temporary_files {
    const json_t *listed; /* all paths, in the manifest; NULL: none */
    const char *tmpdir;   /* in the manifest, or NULL */
    json_t *paths;        /* array of those that copies can't share: all but logs */
    json_t *set;          /* the same, as members with themselves as values */
    struct criu_file *opened;
    size_t opened_count;
    const char *marker; /* file that the restore writes for the processes, or NULL */
    int archive;
    int claims;                /* the copy has the paths on the machine; or -1 */
    struct private_view *view; /* it has them for itself; or NULL */
    struct earlier_files earlier;
};

#define TEMPORARY_FILES_INIT ((struct temporary_files){.archive = -1, .claims = -1})

/* Reads the list from the snapshot. Errors: "snapshot-manifest", "snapshot-read",
 * "criu-protocol". */
int temporary_files_read(struct temporary_files *own, const struct restore *restore,
                         struct error *error);

/* Claims the paths or, if they are in use, creates a view with the saved files and makes it
 * `restore->present.root`. If that is impossible, a note says that the files are shared. Errors:
 * "file-locked" and those of kept_files_restore(). */
int temporary_files_claim(struct temporary_files *own, struct restore *restore, bool own_mounts,
                          struct error *error);

/* For a rehearsal: removes the paths from its overlays. They may be those of another copy. */
void temporary_files_hide(const struct temporary_files *own, const struct restore *restore);

/* Creates what is missing, and records it in `restore->kept`. Errors: those of
 * kept_files_restore(). */
int temporary_files_create(const struct temporary_files *own, struct restore *restore,
                           struct error *error);

/* Returns the one of `own->paths` that `path` is or lies in, or NULL. */
const char *temporary_files_find(const struct temporary_files *own, const char *path);

/* Returns whether a socket that was bound to `path` has another file than the copy will see there,
 * because one of the two is private. */
bool temporary_files_is_other_socket(const struct temporary_files *own, const char *path,
                                     const struct socket_entry *socket);

/* Notes where the files are, after the restore has succeeded. */
void temporary_files_report(const struct temporary_files *own, const struct restore *restore,
                            const struct workload *workload);

/* Leaves the files of the machine as they were, after a failure. `machine`: its open "/". */
void temporary_files_undo(struct temporary_files *own, const struct restore *restore, int machine);
void temporary_files_done(struct temporary_files *own);
