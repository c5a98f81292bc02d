/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Own files (temporary-files.h) of the machine that an earlier copy, or a source that continued,
 * has changed and left behind. They are moved into a new directory beside them, and the restore
 * then creates the saved ones. Logs that have only grown stay, and so does what was changed after
 * that workload had ended. Private to src/operations/restore.
 *
 * That needs the record of the earlier run on this machine. New files stay, too, unless open data
 * files were moved out of their directory.
 */
#pragma once

#include "operations/restore/steps.h"

struct temporary_files;

/* All paths are below `root`, without the leading "/". */
struct earlier_files {
    int root;            /* borrowed */
    json_t *directories; /* for each directory with own paths, the new one in it */
    json_t *moved;       /* for each path that was moved, where it is now */
};

/* Does nothing unless the paths are claimed, nor with `any_files`. `own->earlier` gains the moved
 * files, also on failure. Errors: "rootfs-archive", "rootfs-apply", "disk-full". */
int earlier_files_move(struct temporary_files *own, const struct restore *restore,
                       struct error *error);

/* Undoes that, except where the path is in use again. */
void earlier_files_move_back(const struct earlier_files *earlier);

/* Notes "files-reset" for each new directory. */
void earlier_files_report(const struct earlier_files *earlier, struct reporter *reporter);
void earlier_files_done(struct earlier_files *earlier);
