/* SPDX-License-Identifier: Apache-2.0 */
/* Saves what a restore needs from the file system, while the tree is frozen. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/fault.h"
#include "base/basic/text.h"
#include "base/proc/descriptors.h"
#include "base/proc/process.h"
#include "base/proc/restricted-files.h"
#include "host/criu/images/images.h"
#include "host/state/compiled-kernels.h"
#include "host/state/enter.h"
#include "host/state/file-identity.h"
#include "host/state/file-uses.h"
#include "host/state/kept-files.h"
#include "host/state/kinds.h"
#include "host/workload/supervisor.h"
#include "operations/capture/container.h"
#include "operations/capture/socket-names.h"
#include "operations/capture/start-record.h"
#include "operations/capture/steps.h"

/* Returns whether a file is saved in another way, with the tree's own /dev/shm or with the
 * container, or is provided by the supervisor. */
static bool is_saved(const char *path, const void *context)
{
    const struct capture *capture = context;

    if (text_starts_with(path, SUPERVISOR_DIRECTORY "/"))
        return true;
    if (capture->source.container)
        return capture_container_saves(capture, path);
    return capture_source_has_private_shm(&capture->source) && text_starts_with(path, "/dev/shm/");
}

struct file_identities_request capture_describe_files(const struct capture *capture, int root,
                                                      const json_t *uses)
{
    const struct capture_container *container = capture->source.container;

    return (struct file_identities_request){.uses = uses,
                                            .continues = capture->request->leave_running,
                                            .mounts = container ? &container->view.mounts : NULL,
                                            .root = root,
                                            .is_saved = is_saved,
                                            .context = capture};
}

int capture_open_bulk(void *context, struct bulk_writer **ret_bulk, struct error *error)
{
    const struct capture *capture = context;

    return snapshot_writer_begin_bulk(capture->snapshot.writer, ret_bulk, error);
}

/* Checks that a snapshot of a container reveals no deleted file that its processes couldn't read,
 * and reads their rights into `threads`. */
static int check_container_rights(const struct capture_snapshot *snapshot,
                                  struct criu_threads *threads, struct error *error)
{
    int r = criu_threads_read(snapshot->images, threads, error);

    return r < 0 ? r
                 : criu_images_check_deleted(snapshot->images, snapshot->stored, threads, error);
}

static void save_kinds_of_state(struct capture *capture, int root, const json_t *uses,
                                const struct criu_file *files, size_t count)
{
    const pid_t pid = capture_source_main(&capture->source)->pid;
    CLEANUP(credentials_done) struct credentials user = CREDENTIALS_INIT;
    struct file_identities_request request = capture_describe_files(capture, root, uses);
    const struct state_source source = {.tree = &capture->source.tree,
                                        .files = &request,
                                        .sockets = capture->extra_state.sockets,
                                        .names = capture->source.connections.names};

    request.files = files;
    request.count = count;
    if (credentials_read(pid, &user, NULL) == 0)
        request.user = &user;
    capture->extra_state.members = state_save(&source);
}

static int check_restricted_files(const struct capture_source *source, struct error *error)
{
    const struct process_tree *tree = &source->tree;
    int r = 0;

    for (size_t i = 0; r == 0 && i < tree->count; i++) {
        CLEANUP(descriptor_table_done) struct descriptor_table table = DESCRIPTOR_TABLE_INIT;

        (void)descriptor_table_read(tree->processes[i].pid, &table, NULL);
        for (size_t j = 0; r == 0 && j < table.count; j++) {
            if (proc_file_is_restricted(&table.descriptors[j], &tree->processes[i], tree,
                                        source->container != NULL))
                r = error_set(error, "proc-file-restricted", 0, "Process %d has %s open",
                              (int)tree->processes[i].pid, table.descriptors[j].target);
        }
    }
    return r;
}

/* CRIU opens files before it creates threads. Programs mostly have such files open only for a
 * moment, so preflight may have missed them. */
static int check_proc_files(const struct capture_source *source, const struct criu_file *files,
                            size_t count, struct error *error)
{
    bool restricted = false;

    for (size_t i = 0; i < count; i++) {
        if (process_tree_has_inner_file(&source->tree, files[i].name))
            return error_set(error, "proc-file", 0, "A process has %s open", files[i].name);
        restricted |= proc_file_may_be_restricted(files[i].name);
    }
    return restricted ? check_restricted_files(source, error) : 0;
}

static bool is_left_out(const char *path, const void *context)
{
    return is_saved(path, context) || capture_start_record_needs_library(context, path);
}

int capture_save_files(struct capture *capture, struct error *error)
{
    static const struct rootfs_ids same_ids;
    const struct capture_source *source = &capture->source;
    const struct capture_snapshot *snapshot = &capture->snapshot;
    CLEANUP(close_fd) int root = open_root_of(source->namespace_pid);
    CLEANUP(criu_threads_done) struct criu_threads threads = CRIU_THREADS_INIT;
    struct kept_files_request request = {
        .snapshot = snapshot_writer_directory(snapshot->writer),
        .root = root,
        .ids = source->container ? &source->container->view.ids : &same_ids,
        .mounts = source->container ? &source->container->view.mounts : NULL,
        .remaps = capture->extra_state.remaps,
        .folders = json_object_get(capture->reads.start, "folders"),
        .readers = source->container ? &threads : NULL,
        .is_saved = is_left_out,
        .context = capture,
    };
    struct criu_file *files = NULL;
    json_auto_t *uses = NULL;
    int r = fault_point("capture-files", error);

    if (r < 0)
        return r;
    if (root < 0)
        return error_set(error, "process-gone", errno, "Can't open the root directory");
    r = socket_names_update(&source->tree, snapshot->images, root, source->connections.names,
                            error);
    /* Volumes may hold files that the processes can't read, and a snapshot must not reveal
     * those. */
    if (r == 0 && source->container)
        r = check_container_rights(snapshot, &threads, error);
    /* files.img can be large, and the tree is frozen meanwhile. So it is decoded only once, after
     * the names of sockets in it are right. */
    if (r == 0)
        r = criu_images_files(snapshot->images, &files, &request.count, error);
    if (r != 0)
        return r;
    request.files = files;
    r = check_proc_files(source, files, request.count, error);
    /* Files of a container are restored with it. Only those on its volumes are compared. */
    if (r == 0 && source->container) {
        capture_container_find_used_mounts(source->container, files, request.count);
        r = capture_container_save(capture, files, request.count, error);
    }
    if (r == 0) {
        uses = file_uses_read(&source->tree, &source->connections.outputs);
        capture_start_record_note_ghosts(capture, root);
        compiled_kernels_mark(uses, &source->tree, root);
        save_kinds_of_state(capture, root, uses, files, request.count);
        r = capture_save_created_files(capture, root, uses, error);
    }
    request.created = capture->created.mapped;
    if (r == 0)
        r = kept_files_save(&request, error);
    criu_files_free(files, request.count);
    return r;
}
