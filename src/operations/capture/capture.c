/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/capture.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/fault.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/copy/digest.h"
#include "data/pack/write/stream.h"
#include "data/snapshot/working-directory.h"
#include "data/store/store.h"
#include "data/store/tree.h"
#include "host/criu/session.h"
#include "host/records/logs.h"
#include "host/state/remap.h"
#include "host/state/socket-options.h"
#include "host/workload/watchdog.h"
#include "operations/capture/container.h"
#include "operations/capture/environment.h"
#include "operations/capture/preflight.h"
#include "operations/capture/steps.h"

enum { DEFAULT_TIMEOUT_SECONDS = 60 };

unsigned capture_timeout(const struct capture_request *request)
{
    return request->timeout_seconds ? request->timeout_seconds : DEFAULT_TIMEOUT_SECONDS;
}

static int seal_snapshot(struct capture *capture, struct error *error)
{
    const struct progress progress = phases_progress(capture->request->reporter);
    int r = capture_models_refer(capture, error);

    if (r < 0)
        return r;
    phases_next(&capture->phases, "checksums");
    r = fault_point("capture-seal", error);
    if (r == 0)
        r = capture_digests_finish(capture, error);
    if (r == 0)
        r = capture_reads_save(capture, error);
    return r < 0 ? r : snapshot_writer_seal(capture->snapshot.writer, 0, &progress, error);
}

/* Publishes the snapshot. From here on it exists, even if this process is killed. */
static int publish_snapshot(struct capture *capture, struct error *error)
{
    json_auto_t *manifest = NULL;
    int r;

    phases_next(&capture->phases, store_directory(capture->request->store) ? "publish" : "upload");
    r = fault_point("capture-publish", error);
    if (r < 0)
        return r;
    capture->uploads = true;
    manifest = capture_describe(capture);
    r = json_build_check(error);
    if (r == 0)
        r = snapshot_writer_publish(capture->snapshot.writer, manifest, error);
    if (snapshot_writer_is_published(capture->snapshot.writer))
        capture->snapshot.reference =
            text_format("%s@%s", snapshot_writer_id(capture->snapshot.writer),
                        snapshot_writer_version(capture->snapshot.writer));
    return r < 0 ? r : fault_point("capture-published", error);
}

/* Records in the state of the workload which snapshot it was saved to. NULL removes that record
 * after a failure. */
static void record_snapshot_of_workload(const struct capture *capture, const char *reference)
{
    struct workload *workload = capture->source.workload;
    CLEANUP(free_ptr) char *path = workload_path(capture->request->state, workload->name, "");
    CLEANUP(close_fd) int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (directory < 0 || text_equal(workload->saved, reference))
        return;
    workload_set_saved(workload, reference, store_name(capture->request->store));
    free(workload->firewall);
    workload->firewall = reference ? text_copy_or_null(capture->extra_state.firewall) : NULL;
    (void)workload_save(directory, workload, NULL);
}

/* The point of no return: afterwards the source can't continue. */
static int commit_end_of_source(struct capture *capture, struct criu_session *session,
                                struct error *error)
{
    int r = criu_session_check_alive(session, error);

    if (r < 0)
        return r;
    /* Recorded before the source is killed, because this process may be killed right after it. */
    if (capture->source.workload)
        record_snapshot_of_workload(capture, capture->snapshot.reference);
    /* Until here the broker returns the GPU state if the capture fails or is killed. */
    r = cuda_group_commit(&capture->gpus.group, error);
    /* If CRIU was killed meanwhile, the source runs again. With GPUs there is no way back. */
    if (r == 0 && capture->gpus.group.count == 0)
        r = criu_session_check_alive(session, error);
    if (r < 0)
        return r;
    criu_session_end_source(session);
    r = fault_point("capture-committed", error);
    /* CRIU would kill this process too, but from here its memory is released faster. A tree with
     * CUDA processes is left to CRIU. */
    if (r == 0 && capture->gpus.group.count == 0)
        capture_source_end_large_process(&capture->source);
    /* CRIU runs inside the container's pid namespace, from where the kernel does not deliver
     * SIGKILL to process 1. So the signal comes from here. It ends all processes of the namespace,
     * including CRIU. */
    if (r == 0 && capture->source.container)
        (void)kill(capture->source.root, SIGKILL);
    return r;
}

/* Finds the source and the programs to save it with. Changes nothing. */
static int inspect_source(struct capture *capture, struct error *error)
{
    int r;

    phases_next(&capture->phases, "inspect");
    r = watchdog_start(capture_timeout(capture->request), capture->request->reporter,
                       &capture->watchdog, error);
    if (r == 0)
        r = capture_source_find(capture->request, &capture->source, error);
    if (r == 0)
        r = capture_lock_source(capture, error);
    if (r == 0)
        r = capture_source_read(capture->request, &capture->source, error);
    if (r < 0)
        return r;
    /* Only for information, so they are read before the freeze, and a failure is ignored. */
    capture->environment_names = environment_read_names(capture_source_main(&capture->source)->pid);
    capture->resources = capture_source_resources(&capture->source);
    r = capture_check_rehearsal(capture, error);
    if (r < 0)
        return r;
    r = criu_find(&capture->criu, error);
    return r < 0 ? r : capture_gpus_find(&capture->source, &capture->gpus, error);
}

/* Returns the time until which the source may be frozen (interrupt_set_limit()). */
static uint64_t freeze_deadline(void *context)
{
    struct capture *capture = context;
    const struct shard_stream *stream = snapshot_writer_stream(capture->snapshot.writer);
    CLEANUP(tree_done) struct tree tree = TREE_INIT;
    uint64_t end = capture->frozen_at + (uint64_t)capture_timeout(capture->request) * 1000000;
    uint64_t bytes =
        capture->gpus.memory + capture->models.search_bytes + capture->digests.late_bytes;

    if (tree_read(snapshot_writer_directory(capture->snapshot.writer), &tree, NULL) == 0)
        bytes += tree_allocated(&tree);
    if (stream)
        bytes += shard_stream_bytes(stream);
    if (capture_shard_compression(capture->request) !=
        COMPRESSION_NONE) /* the files may hardly grow */
        bytes += capture->memory.selection.bytes;
    /* A capture that makes progress is not aborted: every byte that has been saved, or that is
     * still on a GPU, extends the limit. */
    end += bytes / CAPTURE_SLOWEST_COPY;
    /* A server is worth more than its snapshot. */
    if (capture->request->leave_running)
        return end;
    /* What is sent while the tree is saved shows progress only if saving it waits for that. */
    return capture->uploads || (stream && *shard_stream_waits(stream) > 0)
               ? capture_extend_deadline(capture, end)
               : end;
}

/* Saves everything that the processes would change if they ran, except device memory: its owners
 * can't run before they get it back. CRIU freezes the tree and writes its images, while large
 * memory is copied beside them. On success the tree is still frozen. */
static int save_tree(struct capture *capture, struct criu_session *session, struct error *error)
{
    int alive, r = 0;

    /* A first client may have connected since the inspection, and its connection must continue. */
    if (capture->request->tcp == TCP_KEEP && !capture->source.container)
        r = capture_source_update(&capture->source, error);
    if (r < 0)
        return r;
    /* With device memory that is copied, the freeze began when CUDA was locked. */
    if (!capture->device_memory.save)
        capture->frozen_at = clock_now_usec();
    interrupt_set_limit(freeze_deadline, capture);
    r = capture_request_dump(capture, session, error);
    if (r < 0)
        return r;
    r = criu_session_reach(session, CRIU_STOP_FROZEN, NULL, error);
    if (r < 0)
        return r;
    r = capture_memory_start(capture, error);
    if (r < 0)
        return r;
    r = capture_group_barrier(capture, error);
    if (r < 0)
        return r;
    criu_session_on_wait(session, capture_memory_report_criu, capture);
    r = criu_session_reach(session, CRIU_STOP_POST_DUMP, NULL, error);
    criu_session_on_wait(session, NULL, NULL);
    if (r < 0)
        return r;
    /* CRIU has read how long timers have left. With an earlier date, copies would expire early. */
    capture->extra_state.date = time(NULL);
    r = capture_memory_finish(capture, error);
    if (r < 0)
        return r;

    phases_next(&capture->phases, "complete");
    r = interrupt_check(error);
    if (r < 0)
        return r;
    r = fault_point("capture-frozen", error);
    if (r < 0)
        return r;
    if (!capture->request->leave_running)
        capture->extra_state.firewall = text_copy_or_null(criu_session_firewall(session));
    r = capture_save_extra_state(capture, error);
    if (r == 0)
        r = working_directory_copy(capture->snapshot.images, capture->snapshot.stored, error);
    if (r == 0)
        r = capture_group_await_saved(capture, error);
    /* If CRIU was killed, the processes run again. The files that were just saved may then not
     * match their memory, and a file that could not be saved is only a consequence. */
    alive = criu_session_check_alive(session, error);
    return alive < 0 ? alive : r;
}

/* Lets the source continue before the snapshot is complete. Only processes with device memory still
 * wait, until that has been read. */
static int resume_source(struct capture *capture, struct criu_session *session, struct error *error)
{
    int r;

    phases_next(&capture->phases, "resume source");
    r = criu_session_reach(session, CRIU_STOP_DONE, NULL, error);
    return r < 0 ? r : fault_point("capture-continued", error);
}

/* Returns the device memory of a source that continues, and all of its processes run again.
 * `resume_result`: the result of resume_source(), whose error is kept. */
static int return_device_memory(struct capture *capture, int resume_result,
                                struct error *resume_error)
{
    CLEANUP(error_done) struct error own = ERROR_INIT;
    int r;

    /* The time limit applies only while the source is frozen. */
    if (resume_result == 0)
        interrupt_set_limit(NULL, NULL);
    r = capture_device_memory_return(capture, &own);
    /* If the broker or a worker has died, a second call starts new ones (cuda_group_abort()). */
    if (r < 0) {
        error_done(&own);
        r = capture_device_memory_return(capture, &own);
    }
    capture->frozen_seconds = clock_seconds_since(capture->frozen_at);
    leaf_done(&capture->watchdog);
    snapshot_writer_raise_priority(capture->snapshot.writer);
    if (resume_result < 0 || r == 0)
        return resume_result;
    error_move(resume_error, &own);
    return r;
}

/* Completes the snapshot, also if its source did not continue: then it is the only way to get the
 * processes back. */
static int complete_snapshot(struct capture *capture, bool may_rehearse, struct error *error)
{
    int r;

    leaf_set_yielding(capture->request->leave_running);
    r = seal_snapshot(capture, error);
    if (r == 0)
        r = capture_group_await_sealed(capture, error);
    if (r == 0)
        r = publish_snapshot(capture, error);
    leaf_set_yielding(false);
    interrupt_set_limit(NULL, NULL);
    /* A snapshot that fails its rehearsal is deleted. */
    if (r == 0 && may_rehearse && capture->request->rehearse)
        r = capture_rehearse(capture, error);
    if (r == 0)
        r = capture_group_commit(capture, error);
    capture->complete = r == 0;
    return r;
}

/* Lets CRIU kill the tree. */
static int kill_source(struct criu_session *session, struct error *error)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    int r = criu_session_reach(session, CRIU_STOP_DONE, NULL, &failure);

    /* This ends the pid namespace that CRIU works in, and thus CRIU itself, possibly before it has
     * answered. A lost connection is therefore no error; the caller checks that the source has
     * ended. */
    if (r == -ECONNRESET || r == -EPIPE)
        return 0;
    if (r < 0)
        error_move(error, &failure);
    return r;
}

static int end_source(struct capture *capture, struct criu_session *session, struct error *error)
{
    int r;

    capture->frozen_seconds = clock_seconds_since(capture->frozen_at);
    phases_next(&capture->phases, "end source");
    leaf_done(&capture->watchdog);
    r = commit_end_of_source(capture, session, error);
    return r < 0 ? r : kill_source(session, error);
}

/* Waits for the end of CRIU; only then is the error of the NVIDIA driver known. `ending`: what the
 * source should have done. */
static int close_session(struct capture *capture, struct criu_session *session, int result,
                         const char *ending, struct error *error)
{
    int r;

    interrupt_set_limit(NULL, NULL);
    criu_session_free(session);
    r = capture_gpus_finish(&capture->gpus, result, error);
    if (r < 0 && capture->complete)
        return error_wrap(error, r, "The snapshot is complete, but its source did not %s", ending);
    return r;
}

/* The source continues as soon as it is saved, before the snapshot is complete. */
static int finish_and_continue(struct capture *capture, struct criu_session *session,
                               struct error *error)
{
    CLEANUP(error_done) struct error resume_error = ERROR_INIT;
    int resumed = resume_source(capture, session, &resume_error);
    int r = capture_device_memory_await_read(capture, error);

    if (r == 0) {
        resumed = return_device_memory(capture, resumed, &resume_error);
        r = capture_device_memory_finish(capture, error);
    }
    /* Not earlier: an engine allocates GPU memory when it wakes, which the buffer has needed. */
    if (r == 0 && resumed == 0)
        source_hooks_begin_wake(capture->series->hooks);
    if (r == 0)
        r = complete_snapshot(capture, resumed == 0, error);
    if (r == 0 && resumed < 0) {
        error_move(error, &resume_error);
        r = resumed;
    }
    r = close_session(capture, session, r, "continue", error);
    if (r < 0)
        return r;
    r = fault_point("capture-resumed", error);
    phases_end(&capture->phases);
    return r;
}

/* The source stays frozen until the snapshot is complete, so that it can continue after a
 * failure. */
static int finish_and_end(struct capture *capture, struct criu_session *session,
                          struct error *error)
{
    int r = capture_device_memory_finish(capture, error);

    capture->frozen_seconds = clock_seconds_since(capture->frozen_at); /* for the manifest */
    if (r == 0)
        r = complete_snapshot(capture, true, error);
    if (r == 0)
        r = end_source(capture, session, error);
    r = close_session(capture, session, r, "end", error);
    if (r < 0)
        return r;
    r = capture_source_wait_for_end(&capture->source, error);
    phases_end(&capture->phases);
    return r;
}

/* Starts a process that computes checksums while CRIU writes its images. Checksums of large images
 * take long, and would otherwise prolong the time for which the tree is frozen. */
static int start_checksums(const struct capture *capture, struct error *error)
{
    const struct process_tree *tree = &capture->source.tree;
    uint64_t bytes = 0;

    for (size_t i = 0; i < tree->count; i++)
        bytes += tree->processes[i].rss_bytes;
    /* Weights that a search will remove must not go to the disk early. */
    if (copy_threads(0) < 2 || capture->models.set.count > 0 ||
        (bytes < 2 * (uint64_t)DIGEST_BLOCK && capture->gpus.group.count == 0))
        return 0;
    return snapshot_writer_seal_ahead(capture->snapshot.writer, capture->snapshot.stored, error);
}

/* From here on CUDA processes can't submit work. The rest of the tree still runs. */
static int lock_gpus(struct capture *capture, struct error *error)
{
    int r;

    if (capture->gpus.group.count > 0)
        phases_next(&capture->phases, "lock");
    if (capture->request->leave_running)
        cuda_group_warm_up(&capture->gpus.group);
    r = capture_device_memory_prepare(capture, error);
    /* The checksum helper lives until the snapshot is complete. It starts before descriptors of
     * device memory are open here: inherited ones would keep memory that the source frees. */
    if (r == 0)
        r = start_checksums(capture, error);
    if (r == 0)
        r = capture_group_begin(capture, error);
    if (r < 0)
        return r;
    capture->frozen_at = clock_now_usec();
    r = capture_group_idle_gpus(capture, error);
    if (r == 0)
        r = cuda_group_quiesce(&capture->gpus.group, capture_timeout(capture->request) * 1000,
                               error);
    if (r == 0)
        r = capture_gpus_check_paths(&capture->gpus, error);
    if (r == 0)
        r = fault_point("capture-locked", error);
    return r < 0 ? r : capture_device_memory_start(capture, error);
}

/* CRIU's plugin asks the broker to save each process when the whole tree is frozen. So GPU state
 * and memory are of the same moment. */
static int start_plugin(struct capture *capture, int *ret_plugin, struct error *error)
{
    int r;

    phases_next(&capture->phases, "save");
    r = interrupt_check(error);
    if (r < 0)
        return r;
    r = fault_point("capture-freeze", error);
    if (r < 0 || capture->gpus.group.count == 0)
        return r;
    return cuda_group_plugin_for_dump(&capture->gpus.group,
                                      snapshot_writer_directory(capture->snapshot.writer),
                                      ret_plugin, error);
}

/* All steps of a capture in order. Any failure before the source has continued or ended lets it
 * continue: CRIU undoes its changes when the session is closed. */
static int capture_steps(struct capture *capture, struct error *error)
{
    CLEANUP(close_fd) int plugin = -1;
    struct criu_session *session = NULL;
    int r = capture_group_join(capture, error);

    if (r == 0)
        r = inspect_source(capture, error);
    if (r == 0)
        r = capture_check_source(capture, error);
    if (r == 0)
        r = capture_digests_begin(capture, error);
    if (r == 0)
        r = capture_stage(capture, error);
    if (r == 0)
        r = lock_gpus(capture, error);
    if (r == 0)
        r = start_plugin(capture, &plugin, error);
    if (r < 0)
        return r;

    r = capture_start_criu(capture, plugin, &session, error);
    close_fd(&plugin);
    if (r == 0)
        r = save_tree(capture, session, error);
    if (r < 0)
        return close_session(capture, session, r, "continue", error);
    return capture->request->leave_running ? finish_and_continue(capture, session, error)
                                           : finish_and_end(capture, session, error);
}

/* Corrects the record of a workload after a failure. If the workload was killed, the snapshot is
 * its only copy, even if it takes long to end. */
static void forget_snapshot_of_workload(const struct capture *capture)
{
    const struct capture_source *source = &capture->source;

    /* Without the lock, the record is that of another capture. */
    if (source->workload && source->lock >= 0 && capture_source_runs(source))
        record_snapshot_of_workload(capture, NULL);
}

/* Removes the logs of a capture that succeeded, was interrupted or is repeated, unless the user
 * wants to keep them. The message of any other failure names the logs. */
static void keep_or_remove_logs(const struct capture *capture, int result, bool retried,
                                struct error *error)
{
    const char *path = capture->snapshot.logs_path;

    if (!path)
        return;
    if ((result == 0 || error_is(error, "interrupted") || retried) && !capture->request->keep_logs)
        (void)directory_remove_all(AT_FDCWD, path);
    else
        logs_keep(path, capture->snapshot.logs, result < 0 ? error : NULL);
}

static void capture_done(struct capture *capture)
{
    struct capture_extra_state *extra_state = &capture->extra_state;
    struct capture_snapshot *snapshot = &capture->snapshot;

    /* The processes that copy memory end first. They have files of the snapshot open, and NFS can't
     * remove a directory as long as a deleted file in it is open. */
    capture_memory_done(&capture->memory);
    capture_device_memory_done(&capture->device_memory);
    capture_models_done(&capture->models);
    capture_reads_done(&capture->reads);
    created_files_done(&capture->created);
    capture_digests_done(&capture->digests);
    remap_remove_links(extra_state->remaps);
    json_decref(extra_state->remaps);
    json_decref(extra_state->members);
    socket_reading_free(extra_state->sockets);
    free(extra_state->firewall);
    json_decref(extra_state->rootfs);
    json_decref(extra_state->tmpfs);
    json_decref(capture->group.record);
    json_decref(capture->environment_names);
    json_decref(capture->resources);
    json_decref(capture->hub_connections);
    snapshot_writer_free(snapshot->writer);
    close_fd(&snapshot->images);
    close_fd(&snapshot->stored);
    close_fd(&snapshot->logs);
    free(snapshot->reference);
    free(snapshot->logs_path);
    capture_gpus_done(&capture->gpus);
    capture_source_done(&capture->source);
    criu_installation_done(&capture->criu);
    phases_done(&capture->phases);
    leaf_done(&capture->watchdog);
}

#define CAPTURE_INIT(a_request)                      \
    ((struct capture){.request = (a_request),        \
                      .source = CAPTURE_SOURCE_INIT, \
                      .watchdog = LEAF_INIT,         \
                      .reads = {.session = -1},      \
                      .digests = {.root = -1},       \
                      .snapshot = {.images = -1, .stored = -1, .logs = -1}})

int capture_once(const struct capture_request *request, const struct capture_series *series,
                 struct capture_result *ret_result, bool *ret_retry, struct error *error)
{
    CLEANUP(capture_done) struct capture capture = CAPTURE_INIT(request);
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    const struct snapshot_writer *writer;
    int r;

    capture.series = series;
    phases_begin(&capture.phases, request->reporter);
    if (series->hooks) {
        capture.phases.begun = series->phases.begun;
        (void)json_array_extend(capture.phases.list, series->phases.list);
    }
    r = capture_steps(&capture, &failure);
    if (r < 0) {
        (void)cuda_group_abort(&capture.gpus.group, NULL);
        capture_device_memory_recover(&capture);
        forget_snapshot_of_workload(&capture);
        r = capture_explain_failure(&capture, r, &failure);
        capture_group_abort(&capture, &failure);
    }
    *ret_retry = r < 0 && capture_may_repeat(&capture, &failure);
    if (*ret_retry) /* or the phases of the next attempt would count as parts of this one */
        phases_end(&capture.phases);
    keep_or_remove_logs(&capture, r, *ret_retry, &failure);
    if (r < 0) {
        error_move(error, &failure);
        return r;
    }
    writer = capture.snapshot.writer;
    *ret_result = (struct capture_result){
        .id = text_copy(snapshot_writer_id(writer)),
        .version = text_copy(snapshot_writer_version(writer)),
        .path = text_copy(snapshot_writer_path(writer)),
        .bytes = snapshot_writer_bytes(writer),
        .seconds = phases_seconds(&capture.phases),
        .frozen_seconds = capture.frozen_seconds,
        .cuda_seconds = capture.gpus.seconds,
        .phases = json_incref(capture.phases.list),
    };
    return 0;
}

int capture_preflight(const struct capture_request *request, struct preflight_report *ret_report,
                      struct error *error)
{
    CLEANUP(capture_done) struct capture capture = CAPTURE_INIT(request);
    int r;

    phases_begin(&capture.phases, NULL);
    r = capture_source_find(request, &capture.source, error);
    if (r < 0)
        return r;
    r = capture_source_read(request, &capture.source, error);
    if (r < 0)
        return r;
    r = capture_gpus_find(&capture.source, &capture.gpus, error);
    return r < 0 ? r : capture_run_preflight(&capture, ret_report, error);
}

int capture_check_lasting_refusals(const struct capture_request *request, struct error *error)
{
    CLEANUP(capture_done) struct capture capture = CAPTURE_INIT(request);
    CLEANUP(preflight_report_done) struct preflight_report report = PREFLIGHT_REPORT_INIT;
    int r = criu_find(&capture.criu, error);

    capture.before_hooks = true;
    if (r == 0)
        r = store_check_keys(request->store, error);
    if (r == 0)
        r = capture_source_find(request, &capture.source, error);
    if (r == 0)
        r = capture_check_rehearsal(&capture, error);
    /* Failures of these two may pass, or depend on the hooks. An attempt reports them. */
    if (r < 0 || capture_source_read(request, &capture.source, NULL) < 0 ||
        capture_run_preflight(&capture, &report, NULL) < 0)
        return r;
    r = preflight_report_error(&report, error);
    return r < 0 ? r : capture_models_open(&capture, error);
}
