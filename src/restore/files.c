/* SPDX-License-Identifier: Apache-2.0 */
#include "restore/files.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>

#include "basic/child.h"
#include "basic/cleanup.h"
#include "basic/error-packet.h"
#include "basic/fault.h"
#include "basic/text.h"
#include "copy/helper.h"
#include "state/file-identity.h"
#include "state/socket-links.h"

int restore_compare_files(const struct restore *restore, int root, bool append_output,
                          struct error *error)
{
    const json_t *files = json_object_get(snapshot_manifest(restore->snapshot), "opened");
    CLEANUP(free_ptr) char *note = NULL;
    int r = file_identities_check(files, root, append_output, &note, error);

    if (note)
        reporter_note(restore->options->reporter, note);
    return r;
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

void restore_remove_files(const struct restore *restore, int root)
{
    kept_files_remove(&restore->kept, root);
}

struct link_job {
    const json_t *names;
    int root;
    const struct credentials *creator;
    struct error_packet *packet; /* shared with the parent */
};

static int link_as_user(void *context)
{
    const struct link_job *job = context;
    struct error error = ERROR_INIT;
    int r = credentials_assume(job->creator);

    if (r < 0)
        (void)error_set(&error, "system", r, "Can't take on the credentials of the target's user");
    else
        r = socket_links_make(job->names, job->root, &error);
    error_pack(r, &error, job->packet);
    return 0;
}

/* Links the sockets with the rights of the target's user, in a child process. The names come from
 * the manifest, which is untrusted, so the user must be able to create them without our rights. */
static int link_in_child(struct link_job *job, struct error *error)
{
    int r;

    job->packet = helper_memory(sizeof *job->packet);
    r = job->packet ? child_run(CHILD_DIES_WITH_PARENT, link_as_user, job) : -ENOMEM;
    r = r < 0 ? error_set(error, "system", r, "Can't link sockets")
              : error_unpack(job->packet, error_packet_length(job->packet), error);
    helper_memory_free(job->packet, sizeof *job->packet);
    return r;
}

static bool has_links(const json_t *names)
{
    for (size_t i = 0; i < json_array_size(names); i++) {
        if (json_array_size(json_object_get(json_array_get(names, i), "also")) > 0)
            return true;
    }
    return false;
}

int restore_link_sockets(const struct restore *restore, pid_t namespace_pid,
                         const struct credentials *creator, struct error *error)
{
    const json_t *names = json_object_get(snapshot_manifest(restore->snapshot), "names");
    CLEANUP(free_ptr)
    char *path = namespace_pid ? text_format("/proc/%d/root", (int)namespace_pid) : text_copy("/");
    CLEANUP(close_fd) int root = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    struct link_job job = {.names = names, .root = root, .creator = creator};

    if (root < 0)
        return error_set(error, "process-gone", errno, "Can't open the root directory");
    if (!has_links(names))
        return 0;
    return !creator || credentials_have(creator, CAP_DAC_OVERRIDE)
               ? socket_links_make(names, root, error)
               : link_in_child(&job, error);
}
