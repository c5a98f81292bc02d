/* SPDX-License-Identifier: Apache-2.0 */
/* Restores what the processes need in the file system (operations/capture/files.c). */
#include <errno.h>

#include "base/basic/cleanup.h"
#include "base/basic/fault.h"
#include "host/criu/images/sizes.h"
#include "host/state/kinds.h"
#include "operations/restore/steps.h"

int restore_compare_files(const struct restore *restore, struct error *error)
{
    const struct state_files files = {.root = restore->present.root,
                                      .append_output = restore->append_output,
                                      .reporter = restore->options->reporter};

    return restore->any_files ? 0
                              : state_check(snapshot_manifest(restore->snapshot), &files, error);
}

int restore_accept_sizes(const struct restore *restore, struct error *error)
{
    const struct criu_sizes_request request = {.images = restore->images,
                                               .root = restore->present.root,
                                               .is_present = restore->present.includes,
                                               .context = restore->present.context,
                                               .any_size = restore->any_files,
                                               .append_output = restore->append_output};

    return criu_images_accept_sizes(&request, error);
}

static int restore_archive(struct restore *restore, const char *name, int root,
                           const struct rootfs_apply_options *options, bool contents,
                           struct error *error)
{
    CLEANUP(close_fd) int archive = snapshot_open_file(restore->snapshot, name);

    if (archive == -ENOENT) /* the snapshot has none */
        return 0;
    if (archive < 0)
        return error_set(error, "snapshot-read", archive, "Can't open %s", name);
    return kept_files_restore(archive, root, options, contents, &restore->kept, error);
}

int restore_missing_files(struct restore *restore, int root,
                          const struct rootfs_apply_options *options, struct error *error)
{
    int r = fault_point("restore-files", error);

    if (r < 0)
        return r;
    r = restore_archive(restore, KEPT_FILES_ARCHIVE, root, options, false, error);
    return r < 0 ? r
                 : restore_archive(restore, KEPT_DIRECTORIES_ARCHIVE, root, options, true, error);
}
