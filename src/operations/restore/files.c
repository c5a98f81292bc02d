/* SPDX-License-Identifier: Apache-2.0 */
/* Restores what the processes need in the file system (operations/capture/files.c). */
#include <errno.h>

#include "base/basic/cleanup.h"
#include "base/basic/fault.h"
#include "base/basic/interrupt.h"
#include "host/compare/opened.h"
#include "host/criu/images/aliases.h"
#include "host/criu/images/sizes.h"
#include "host/state/file-digests.h"
#include "operations/restore/steps.h"

int restore_act_as_creator(const struct restore *restore, struct impersonation *ret,
                           struct error *error)
{
    static const struct rootfs_ids same_ids;
    int r = restore->creator ? impersonate_creator(&same_ids, restore->creator, ret) : 0;

    return r < 0 ? error_set(error, "system", r, "Can't take on the credentials of the user") : 0;
}

/* The first restore on a machine may have to read a whole model. Its time limit is not meant for
 * that, so it begins anew as long as the files are being read. */
static void report_files_read(void *context, uint64_t done, uint64_t total)
{
    const struct restore *restore = context;

    reporter_bytes(restore->options->reporter, done, total);
    if (!restore->group) /* which limits each step instead */
        interrupt_set_timeout(restore->options->timeout_seconds);
}

int restore_compare_files(struct restore *restore, struct error *error)
{
    const struct restore_options *options = restore->options;
    const struct progress progress = {.update = report_files_read, .context = restore};
    const struct file_digests_options reading = {.root = restore->present.root,
                                                 .cache = options->digests,
                                                 .stall_seconds =
                                                     restore->group ? options->timeout_seconds : 0,
                                                 .progress = &progress};
    const struct opened_files_request files = {.reading = &reading,
                                               .snapshot = restore->snapshot,
                                               .any_files = restore->any_files,
                                               .append_output = restore->append_output,
                                               .checks_models = !options->skip_verify,
                                               .aliases = json_object(),
                                               .reporter = options->reporter};
    int r = opened_files_compare(&files, error);

    restore->aliases = files.aliases;
    return r < 0 || json_object_size(restore->aliases) == 0
               ? r
               : criu_images_use_aliases(restore->images, restore->aliases, error);
}

int restore_accept_sizes(const struct restore *restore, struct error *error)
{
    json_auto_t *logs = opened_files_list_logs(snapshot_manifest(restore->snapshot));
    const struct criu_sizes_request request = {.images = restore->images,
                                               .root = restore->present.root,
                                               .is_present = restore->present.includes,
                                               .context = restore->present.context,
                                               .any_size = restore->any_files,
                                               .append_output = restore->append_output,
                                               .logs = logs};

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
