/* SPDX-License-Identifier: Apache-2.0 */
/* The first step that writes: a snapshot in a hidden directory beside the published ones. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/fault.h"
#include "base/basic/file.h"
#include "base/basic/mount.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "data/pack/write/packer.h"
#include "data/snapshot/working-directory.h"
#include "data/store/store.h"
#include "host/records/logs.h"
#include "host/state/remap.h"
#include "host/workload/supervisor.h"
#include "operations/capture/steps.h"

/* Limit for CRIU's images in memory, the same as during a restore (data/snapshot/restore-view.c).
 */
#define IMAGES_MAXIMUM "25%"

/* Saves a program from the supervisor's tmpfs: the root process (host/workload/root-process.c) or
 * the library for device memory. The processes have it mapped, so a restore must provide it before
 * CRIU maps it. It never changes, so it is copied before the tree is frozen. */
static int save_supervisor_program(const struct capture *capture, int directory, const char *file,
                                   const char *name, struct error *error)
{
    CLEANUP(free_ptr) char *program = NULL;
    CLEANUP(close_fd) int copy = -1;
    size_t length = 0;
    int r = file_read_regular(directory, strrchr(file, '/') + 1, 16 << 20, &program, &length);

    if (r == -ENOENT)
        return 0; /* the workload was started without it */
    if (r == 0) {
        copy = openat(snapshot_writer_directory(capture->snapshot.writer), name,
                      O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        r = copy < 0 ? -errno : file_write_all(copy, program, length);
    }
    return r < 0 ? error_set(error, r == -ENOSPC ? "disk-full" : "snapshot-write", r,
                             "Can't save %s of the workload", file)
                 : 0;
}

static int save_supervisor_programs(const struct capture *capture, struct error *error)
{
    CLEANUP(close_fd) int process = -1, directory = -1;
    int r = process_open(capture->source.namespace_pid, &process, error);

    if (r < 0)
        return r;
    directory = supervisor_directory_open(process);
    if (directory < 0)
        return error_set(error, "system", directory,
                         "Can't open " SUPERVISOR_DIRECTORY " of the workload");
    r = save_supervisor_program(capture, directory, SUPERVISOR_ROOT_PROCESS, "root-process", error);
    return r < 0 ? r
                 : save_supervisor_program(capture, directory, SUPERVISOR_GPU_LIBRARY,
                                           "gpu-library", error);
}

static int make_image_directories(struct capture_snapshot *snapshot, struct error *error)
{
    int directory = snapshot_writer_directory(snapshot->writer);

    if (mkdirat(directory, "criu", 0700) < 0)
        return error_set(error, "snapshot-write", errno, "Can't create the image directory");
    snapshot->stored = file_open_beneath(directory, "criu", O_RDONLY | O_DIRECTORY, 0);
    if (snapshot->stored < 0)
        return error_set(error, "snapshot-write", snapshot->stored,
                         "Can't open the image directory");
    /* Other users may be able to write to the store, and CRIU opens files there by name. */
    (void)directory_restrict(&snapshot->stored, -1);
    snapshot->images = working_directory_make(IMAGES_MAXIMUM, -1, error);
    return snapshot->images < 0 ? snapshot->images : 0;
}

/* The process that sends starts before descriptors of device memory are open here. The pause of a
 * source that continues must not grow by its work. */
static int start_sending(struct capture *capture, struct error *error)
{
    const struct capture_request *request = capture->request;
    const struct progress progress = phases_progress(request->reporter);
    const struct packer_source source = {.bytes = capture_memory_estimate(&capture->source.tree) +
                                                  capture->gpus.memory,
                                         .spare_memory = capture->spare_memory,
                                         .continues = request->leave_running};
    int r;

    leaf_set_yielding(request->leave_running);
    r = snapshot_writer_send_ahead(capture->snapshot.writer, &source, &progress, error);
    leaf_set_yielding(false);
    return r < 0 ? r : capture_models_filter(capture, error);
}

int capture_stage(struct capture *capture, struct error *error)
{
    const struct capture_request *request = capture->request;
    struct capture_snapshot *snapshot = &capture->snapshot;
    CLEANUP(free_ptr)
    char *id = request->id ? text_copy(request->id) : capture_source_default_id(&capture->source);
    CLEANUP(free_ptr) char *label = NULL;
    int r;

    phases_next(&capture->phases, "stage");
    r = fault_point("capture-stage", error);
    if (r < 0)
        return r;
    r = store_begin(request->store, id, request->version, &snapshot->writer, error);
    if (r < 0)
        return r;
    snapshot_writer_set_compression(snapshot->writer, request->compression);
    if (!request->leave_running)
        snapshot_writer_distrust_store(snapshot->writer);
    /* The same packs could be lost again: a registry does not replace a blob that is too short. */
    if (capture->series->has_lost_bytes)
        snapshot_writer_share_nothing(snapshot->writer);
    r = start_sending(capture, error);
    if (r == 0)
        r = make_image_directories(snapshot, error);
    if (r < 0)
        return r;
    if (capture->source.namespace_pid && !capture->source.container) {
        r = save_supervisor_programs(capture, error);
        if (r < 0)
            return r;
    }
    label = text_format("%s-%s-checkpoint", id, snapshot_writer_version(snapshot->writer));
    return logs_open(request->state, label, -1, &snapshot->logs_path, &snapshot->logs, error);
}

uint64_t capture_extend_deadline(struct capture *capture, uint64_t deadline)
{
    const struct store_traffic traffic = store_traffic(capture->request->store);
    struct capture_snapshot *snapshot = &capture->snapshot;

    if (traffic.sent + traffic.received != snapshot->moved_bytes) {
        snapshot->moved_bytes = traffic.sent + traffic.received;
        snapshot->moved_deadline =
            clock_now_usec() + (uint64_t)capture_timeout(capture->request) * 1000000;
    }
    return deadline > snapshot->moved_deadline ? deadline : snapshot->moved_deadline;
}

int capture_delete_snapshot(struct capture *capture)
{
    const struct snapshot_writer *writer = capture->snapshot.writer;

    /* CRIU's links to deleted files go first: they are recognised by the permanent names, which are
     * deleted with the snapshot. */
    remap_remove_links(capture->extra_state.remaps);
    /* The lock would keep the snapshot from being deleted. Closing the directory does not release
     * it, because the broker and other children have it open, too. */
    (void)flock(snapshot_writer_directory(writer), LOCK_UN);
    snapshot_writer_free(STEAL_PTR(capture->snapshot.writer));
    return store_delete(capture->request->store, capture->snapshot.reference, NULL);
}
