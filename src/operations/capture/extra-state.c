/* SPDX-License-Identifier: Apache-2.0 */
/* Saves what CRIU leaves out of a snapshot, while the tree is frozen. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/fault.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"
#include "host/criu/images/images.h"
#include "host/criu/images/memory.h"
#include "host/criu/images/sessions.h"
#include "host/criu/images/terminals.h"
#include "host/criu/inside/core/losses.h"
#include "host/state/attributes.h"
#include "host/state/remap.h"
#include "host/state/shared-memory.h"
#include "host/workload/supervisor.h"
#include "operations/capture/container.h"
#include "operations/capture/outputs.h"

enum { CRIU_KNOWS_WIPED_MEMORY = 40200 };

static int save_shared_memory(struct capture *capture, struct error *error)
{
    const struct progress progress = phases_progress(capture->request->reporter);
    CLEANUP(large_files_done)
    struct large_files large = {
        .open = capture_open_bulk, .context = capture, .progress = &progress};
    CLEANUP(free_ptr)
    char *path = text_format("/proc/%d/root/dev/shm", (int)capture->source.namespace_pid);
    CLEANUP(close_fd) int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (directory < 0)
        return error_set(error, "shm-save", errno, "Can't open %s", path);
    return shared_memory_save(directory, snapshot_writer_directory(capture->snapshot.writer),
                              &large, error);
}

static int save_deleted_files(struct capture *capture, bool private_shm, struct error *error)
{
    const struct capture_snapshot *snapshot = &capture->snapshot;
    pid_t namespace_pid = capture->source.namespace_pid;
    CLEANUP(free_ptr)
    char *prefix = namespace_pid ? text_format("/proc/%d/root", (int)namespace_pid) : text_copy("");
    struct remap_request request = {
        .images = snapshot->images,
        .snapshot = snapshot_writer_directory(snapshot->writer),
        .prefix = prefix,
        .skip = private_shm ? "/dev/shm/" : NULL,
        .id = snapshot_writer_id(snapshot->writer),
        .version = snapshot_writer_version(snapshot->writer),
        .firewall = capture->extra_state.firewall,
    };

    return remap_save_names(&request, &capture->extra_state.remaps, error);
}

/* Returns the common personality flags of the command's processes. */
static unsigned tree_personality(const struct capture_source *source)
{
    bool has_root_process = source->workload && source->namespace_pid &&
                            source->workload->root != source->workload->main;
    CLEANUP(free_ptr) pid_t *pids = allocate((source->tree.count + 1) * sizeof *pids);
    size_t count = 0;

    /* The root process belongs to Stasis and has none. */
    for (size_t i = has_root_process ? 1 : 0; i < source->tree.count; i++)
        pids[count++] = source->tree.processes[i].pid;
    return attributes_personality(pids, count);
}

static int check_fatal_signal(const struct capture *capture, struct error *error)
{
    const struct process *main = capture_source_main(&capture->source);
    const char *signal;
    uint64_t pending = 0;
    int r = criu_images_pending_signals(capture->snapshot.images,
                                        capture_source_inner_pid(&capture->source, main), &pending,
                                        error);

    if (r < 0)
        return r;
    signal = termination_signal_name(pending);
    /* CRIU saves pending signals, so a restored copy would end as soon as it runs. */
    return signal ? error_set(error, "workload-ending", 0,
                              "Process %d received %s before it was frozen", (int)main->pid, signal)
                  : 0;
}

static void report_losses(const struct capture *capture)
{
    if (unlinkat(capture->snapshot.images, LOSS_LANDLOCK, 0) == 0)
        reporter_note(capture->request->reporter,
                      "a process may not create threads, so it is unknown whether it has Landlock "
                      "rules, which a copy would lack [landlock-unknown]");
    if (unlinkat(capture->snapshot.images, LOSS_SENDER, 0) == 0)
        reporter_note(capture->request->reporter,
                      "a unix socket has unread datagrams, whose senders a copy will not know "
                      "[unread-lost]");
}

static int save_container_extra_state(struct capture *capture, struct error *error)
{
    int r = capture_container_check_names(capture, error);

    if (r == 0)
        r = capture_save_files(capture, error);
    /* CRIU's links to deleted files have to be in the archives, so they are only removed now. */
    capture_container_remove_links(capture->snapshot.images, capture->source.container->view.root);
    return r;
}

static int save_workload_extra_state(struct capture *capture, struct error *error)
{
    const struct capture_source *source = &capture->source;
    bool private_shm = capture_source_has_private_shm(source);
    /* This comes first: capture_save_files() needs the names that are chosen here. */
    int r = save_deleted_files(capture, private_shm, error);

    if (r == 0)
        r = capture_save_files(capture, error);
    if (r == 0)
        r = capture_save_labels(capture, error);
    if (r == 0 && private_shm)
        r = save_shared_memory(capture, error);
    return r;
}

static int fix_wiped_memory(const struct capture *capture, struct error *error)
{
    const struct process_tree *tree = &capture->source.tree;
    int r = 0;

    if (capture->criu.version >= CRIU_KNOWS_WIPED_MEMORY)
        return 0;
    for (size_t i = 0; r == 0 && i < tree->count; i++)
        r = criu_images_fix_wiped_memory(
            capture->snapshot.images,
            capture_source_inner_pid(&capture->source, &tree->processes[i]), tree->processes[i].pid,
            error);
    return r;
}

int capture_save_extra_state(struct capture *capture, struct error *error)
{
    int r = fault_point("capture-extra-state", error);

    /* The tree was read while it still ran. Now it has the processes that CRIU has saved. */
    if (r == 0)
        r = capture_source_update_tree(&capture->source, error);
    if (r < 0)
        return r;
    r = check_fatal_signal(capture, error);
    if (r == 0)
        r = connections_check_terminals(&capture->source, error);
    if (r == 0)
        r = capture_replace_outputs(&capture->source, capture->snapshot.images, error);
    if (r < 0)
        return r;
    /* CRIU 4.2 saves some timers wrongly, and can't restore some daemons and terminals. Correct the
     * images now, or fail while the source can still continue. Dates of timers are corrected by the
     * restore. */
    r = criu_images_fix_timers(capture->snapshot.images, 0, error);
    if (r == 0)
        r = fix_wiped_memory(capture, error);
    if (r == 0)
        r = generator_search_finish(capture->memory.generators, capture->snapshot.images, error);
    if (r == 0)
        r = criu_images_fix_terminals(capture->snapshot.images, error);
    if (r < 0)
        return r;
    r = criu_images_highest_id(capture->snapshot.images, &capture->extra_state.highest_id, error);
    if (r == 0)
        r = criu_images_fix_sessions(capture->snapshot.images, false, error);
    if (r < 0)
        return r;
    capture->extra_state.personality = tree_personality(&capture->source);
    report_losses(capture);
    r = capture_read_descriptors(capture, error);
    if (r < 0)
        return r;
    return capture->source.container ? save_container_extra_state(capture, error)
                                     : save_workload_extra_state(capture, error);
}
