/* SPDX-License-Identifier: Apache-2.0 */
#include "restore/restore.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#include "basic/cleanup.h"
#include "basic/clock.h"
#include "basic/fault.h"
#include "basic/interrupt.h"
#include "basic/ipc.h"
#include "basic/text.h"
#include "criu/images/sizes.h"
#include "restore/files.h"
#include "restore/rehearsal.h"
#include "restore/workload.h"
#include "state/file-identity.h"
#include "state/remap.h"
#include "state/shared-memory.h"
#include "store/store.h"
#include "workload/start.h"

static enum workload_mode choose_mode(const struct restore_request *request,
                                      const struct restore_plan *plan)
{
    if (request->pids == RESTORE_PIDS_NEW)
        return WORKLOAD_OWN_PIDS;
    return request->pids == RESTORE_PIDS_SAME ? WORKLOAD_HOST_PIDS : plan->captured_mode;
}

static bool has_own_shm(const struct workload_restore *restore)
{
    return restore->mode == WORKLOAD_OWN_PIDS && restore->common.plan.private_shm;
}

/* A /dev/shm of the workload's own does not exist yet. */
static bool is_file_of_machine(const char *path, const void *context)
{
    const struct workload_restore *restore = context;

    return !has_own_shm(restore) || !text_starts_with(path, "/dev/shm/");
}

/* A rehearsal has copies of the files, so the locks of its source don't matter. */
static int check_locks(const struct workload_restore *restore, struct error *error)
{
    CLEANUP(close_fd) int root = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC);
    const struct restore_present_files present = {root, is_file_of_machine, restore};

    return restore->request->rehearsal ? 0 : restore_check_locks(&restore->common, &present, error);
}

static int report_other_writers(const struct workload_restore *restore, int root,
                                struct error *error)
{
    const struct restore_present_files present = {root, is_file_of_machine, restore};

    return restore_check_writers(&restore->common, &present, error);
}

static int check_open_files(const struct workload_restore *restore, struct error *error)
{
    CLEANUP(close_fd) int root = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC);

    if (restore->request->any_files)
        return 0;
    return restore_compare_files(&restore->common, root, restore->request->append_output, error);
}

/* Databases close their files while they are idle, so check_open_files() can't see that newer data
 * is in them. Other programs may well continue, which is why this is a note and not an error. */
static void report_changed_data(const struct workload_restore *restore)
{
    CLEANUP(close_fd) int root = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC);
    const json_t *files = json_object_get(snapshot_manifest(restore->common.snapshot), "written");
    CLEANUP(free_ptr) char *unused = NULL;
    struct error change = ERROR_INIT;

    if (!restore->request->any_files &&
        file_identities_check(files, root, false, &unused, &change) < 0) {
        CLEANUP(free_ptr)
        char *note = text_format("%s; a database would continue with older data and damage it "
                                 "[data-changed]",
                                 change.message);

        reporter_note(restore->common.options->reporter, note);
    }
    error_done(&change);
}

/* CRIU compares sizes, too, but only of the files that it opens. So this runs once missing files
 * are back. */
static int accept_changed_files(const struct workload_restore *restore, int root,
                                struct error *error)
{
    const struct criu_sizes_request request = {.images = restore->common.images,
                                               .root = root,
                                               .is_present = is_file_of_machine,
                                               .context = restore,
                                               .any_size = restore->request->any_files,
                                               .append_output = restore->request->append_output};

    return criu_images_accept_sizes(&request, error);
}

/* Opens the snapshot and checks it against this machine. Nothing has been started so far. */
static int check_snapshot(struct workload_restore *restore, struct error *error)
{
    struct restore *common = &restore->common;
    const struct restore_request *request = restore->request;
    int r = restore_open(common, error);

    if (r < 0)
        return r;
    if (common->plan.container)
        return error_set(error, "needs-container", 0, "Snapshot %s was taken of a container",
                         snapshot_id(common->snapshot));
    r = restore_choose_tcp(common, error);
    if (r < 0)
        return r;
    if (request->own_network && json_array_size(common->group_record.connections) > 0)
        return error_set(error, "group-mismatch", 0,
                         "A member with a network of its own can't reach the others");
    restore->mode = choose_mode(request, &common->plan);
    r = criu_find(&common->criu, error);
    if (r < 0)
        return r;
    r = restore_check_processor(common, error);
    if (r < 0)
        return r;
    r = workload_restore_check_ids(restore, error);
    if (r < 0)
        return r;
    r = workload_restore_check_addresses(restore, error);
    if (r < 0)
        return r;
    r = check_locks(restore, error);
    if (r < 0)
        return r;
    r = check_open_files(restore, error);
    if (r < 0)
        return r;
    report_changed_data(restore);
    if (!request->rehearsal)
        workload_restore_report_later_changes(restore);
    r = restore_check_gpus(common, RESTORE_ALL_GPUS, error);
    return r < 0 ? r : fault_point("restore-check", error);
}

/* A user who gives no name expects to find the workload under its old one. */
static void report_other_name(const struct workload_restore *restore)
{
    const char *expected = restore->common.plan.name;
    CLEANUP(free_ptr) char *note = NULL;

    if (restore->request->rehearsal || restore->request->name ||
        text_equal(restore->name, expected))
        return;
    note = text_format("Another workload has the name '%s', so the name of this copy is '%s'. Use "
                       "--name to choose another one [name-in-use]",
                       expected, restore->name);
    reporter_note(restore->common.options->reporter, note);
}

/* The program at the other end of a pipe was not part of the workload, and is missing now. */
static void report_pipe(const struct workload_restore *restore)
{
    CLEANUP(free_ptr) char *note = NULL;

    if (restore->request->rehearsal || !restore->common.plan.needs_pipe)
        return;
    note = text_format("What '%s' writes to a pipe now goes to its log: `snapshotctl logs %s` "
                       "[pipe-outside]",
                       restore->name, restore->name);
    reporter_note(restore->common.options->reporter, note);
}

enum { NAME_TRIES = 40, NAME_PAUSE_MSEC = 50 };

/* Chooses the name of a restored workload, normally that of its source. If a new workload has taken
 * that name, the record of the source was renamed, and the restore uses the new name of the record.
 * If the original name is free again, usually because the new workload failed to start, the record
 * is renamed back. */
static char *choose_name(const struct workload_restore *restore,
                         const struct workload_origin *origin)
{
    const char *state = restore->common.options->state;
    const char *former = restore->common.plan.name;
    char *saved = workload_find_saved(state, origin);

    if (!saved)
        return workload_free_name(state, former, origin);
    if (!text_equal(saved, former) && workload_rename(state, saved, former)) {
        free(saved);
        return text_copy(former);
    }
    return saved;
}

static int claim_name(struct workload_restore *restore, struct error *error)
{
    const char *state = restore->common.options->state;
    const char *name = restore->request->name;
    const struct snapshot *snapshot = restore->common.snapshot;
    CLEANUP(free_ptr)
    char *reference = text_format("%s@%s", snapshot_id(snapshot), snapshot_version(snapshot));
    const struct workload_origin origin = {.snapshot = reference,
                                           .store = store_name(restore->common.options->store)};
    int r = 0;

    for (int i = 0; i < NAME_TRIES; i++) {
        free(restore->name);
        restore->name = name ? text_copy(name) : choose_name(restore, &origin);
        error_done(error);
        r = workload_claim(state, restore->name, &origin, &restore->directory, &restore->lock,
                           error);
        /* A concurrent restore may have locked the name that we chose. After a pause its record
         * exists, and choose_name() picks another name. */
        if (r == 0 || name || !error_is(error, "workload-exists"))
            break;
        clock_sleep_msec(NAME_PAUSE_MSEC);
    }
    if (r < 0)
        return r;
    restore->record_is_new = faccessat(restore->directory, "record.json", F_OK, 0) < 0;
    return 0;
}

/* Opens the log, which continues after the output of an earlier workload of this name. */
static int open_workload_files(struct workload_restore *restore, struct error *error)
{
    CLEANUP(close_fd)
    int log = openat(restore->directory, "log",
                     O_WRONLY | O_NONBLOCK | O_APPEND | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);

    if (log < 0)
        return error_set(error, "system", errno, "Can't open the log of %s", restore->name);
    restore->log_start = (long)lseek(log, 0, SEEK_END);
    restore->root_process = snapshot_open_file(restore->common.snapshot, "root-process");
    restore->gpu_library = snapshot_open_file(restore->common.snapshot, "gpu-library");
    return 0;
}

/* This process fills /dev/shm, because the supervisor obeys neither signals nor the time limit. */
static int load_shared_memory(struct workload_restore *restore, struct error *error)
{
    const struct restore *common = &restore->common;

    if (!common->plan.private_shm || !shared_memory_is_saved(common->snapshot))
        return 0;
    if (restore->mode != WORKLOAD_OWN_PIDS)
        return error_set(error, "shm-load", 0,
                         "A workload with files in its own /dev/shm needs `--pids new`");
    restore->shm = supervisor_make_shm(error);
    return restore->shm < 0 ? restore->shm
                            : shared_memory_load(common->snapshot, restore->shm, error);
}

/* Starts the supervisor, which creates the namespaces and the log, and starts
 * CRIU in them. */
static int start_supervisor(struct workload_restore *restore, struct criu_session **ret_session,
                            struct error *error)
{
    const struct restore_plan *plan = &restore->common.plan;
    const struct restore_options *options = restore->common.options;
    CLEANUP(free_ptr) char *log_path = workload_path(options->state, restore->name, "log");
    CLEANUP(close_fd) int receiver = -1;
    const struct criu_session_options session = {.work_directory = restore->common.logs,
                                                 .timeout_seconds = options->timeout_seconds,
                                                 .watch = -1};
    struct supervisor_begun begun;
    const struct supervisor_plan supervisor = {
        .mode = restore->mode,
        .private_shm = has_own_shm(restore),
        .shm = restore->shm >= 0 ? &restore->shm : NULL,
        .own_network = restore->request->own_network,
        .stdio = plan->needs_terminal ? STDIO_PTY : STDIO_LOG,
        .terminal = plan->terminal,
        .needs_pipe = plan->needs_pipe,
        .log_path = log_path,
        .directory = restore->directory,
        .lock = restore->lock,
        .root_process = restore->root_process,
        .gpu_library = restore->gpu_library,
        .begin = start_criu_in_supervisor,
        .context = restore,
    };
    int r = ipc_pair(&receiver, &restore->criu_sender);

    if (r < 0)
        return error_set(error, "system", r, "Can't create a socket pair");
    r = fault_point("restore-supervisor", error);
    if (r < 0)
        return r;
    r = supervisor_start(&supervisor, &restore->supervisor, &begun, error);
    /* The other side has inherited these. With copies here, they would stay open if it dies. */
    close_fd(&restore->criu_sender);
    close_fd(&restore->common.gpus.plugin);
    return r < 0 ? r : criu_session_open(receiver, &session, ret_session, error);
}

/* Once the processes run, a directory with such a name may be their own. */
static void remove_directories_of_criu(struct workload_restore *restore)
{
    CLEANUP(close_fd) int root = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC);

    remap_remove_directories(STEAL_PTR(restore->directories), root);
}

/* CRIU restores the processes, and keeps them stopped until everything about them is right. */
static int restore_processes(struct workload_restore *restore, struct criu_session *session,
                             pid_t *ret_root, struct error *error)
{
    const struct restore_request *request = restore->request;
    pid_t namespace_pid = restore->mode == WORKLOAD_OWN_PIDS ? restore->supervisor.pid : 0;
    int r = restore_request_processes(&restore->common, session, error);

    if (r < 0)
        return r;
    r = criu_session_reach(session, CRIU_STOP_RESTORED, NULL, error);
    if (r < 0)
        return r;
    r = restore_complete_stopped_processes(&restore->common, namespace_pid, NULL, error);
    if (r < 0 || request->rehearsal)
        return r;
    r = criu_session_reach(session, CRIU_STOP_READY, NULL, error);
    if (r < 0)
        return r;
    remove_directories_of_criu(restore);
    return criu_session_reach(session, CRIU_STOP_DONE, ret_root, error);
}

static void describe_restored_workload(struct workload_restore *restore)
{
    const struct restore_plan *plan = &restore->common.plan;
    const struct snapshot *snapshot = restore->common.snapshot;

    restore->workload = (struct workload){
        .name = text_copy(restore->name),
        .mode = restore->mode,
        .command = json_incref((json_t *)(uintptr_t)plan->command),
        .snapshot = text_format("%s@%s", snapshot_id(snapshot), snapshot_version(snapshot)),
        .stdio = text_copy(stdio_name(plan->needs_terminal ? STDIO_PTY : STDIO_LOG)),
        .private_shm = has_own_shm(restore),
    };
}

/* Records the running workload, and leaves it to its supervisor. */
static int release_restored_workload(struct workload_restore *restore, pid_t root,
                                     struct error *error)
{
    const struct restore_plan *plan = &restore->common.plan;
    const struct supervisor_begun begun = {.root = root,
                                           .main = root == plan->root ? plan->main : root};
    int r;

    describe_restored_workload(restore);
    r = workload_describe(&restore->supervisor, &begun, &restore->workload, error);
    if (r < 0)
        return r;
    r = fault_point("restore-record", error);
    if (r < 0)
        return r;
    /* The supervisor is released last. Until then a failure, also that of another member of the
     * group, ends the restored processes. */
    r = workload_save(restore->directory, &restore->workload, error);
    if (r == 0)
        r = restore_group_wait(&restore->common, error);
    return r < 0 ? r : supervisor_release(&restore->supervisor, root, error);
}

static int restore_workload(struct workload_restore *restore, struct error *error)
{
    struct criu_session *session = NULL;
    pid_t root = 0;
    int r = start_supervisor(restore, &session, error);

    if (r < 0)
        return r;
    phases_next(&restore->common.phases, "restore");
    r = restore_processes(restore, session, &root, error);
    criu_session_free(session);
    r = restore_finish_gpus(&restore->common, r, error);
    if (r < 0 || restore->request->rehearsal)
        return r;
    r = fault_point("restore-resumed", error);
    return r < 0 ? r : release_restored_workload(restore, root, error);
}

/* All steps of a restore in order. */
static int restore_steps(struct workload_restore *restore, struct error *error)
{
    static const struct rootfs_apply_options as_saved;
    struct restore *common = &restore->common;
    CLEANUP(close_fd) int root = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC);
    const json_t *remaps;
    int r;

    phases_next(&common->phases, "check");
    r = check_snapshot(restore, error);
    if (r < 0)
        return r;

    phases_next(&common->phases, "prepare");
    r = claim_name(restore, error);
    if (r < 0)
        return r;
    r = open_workload_files(restore, error);
    if (r < 0)
        return r;
    r = restore_prepare_images(common, -1, error);
    if (r == 0)
        r = restore_keep_labels(common, error);
    if (r < 0)
        return r;
    if (!restore->request->own_network && !restore->request->rehearsal)
        restore_abort_orphaned_connections(common);
    r = restore_open_gpus(common, error);
    if (r == 0)
        r = load_shared_memory(restore, error);
    if (r < 0)
        return r;

    /* Restores missing files that the processes had open, and then the links by which CRIU finds
     * deleted files. These exist only until CRIU has opened them. */
    r = restore_lock_images(common, error);
    if (r < 0)
        return r;
    remaps = json_object_get(snapshot_manifest(common->snapshot), "remaps");
    r = restore_missing_files(common, root, &as_saved, error);
    if (r == 0)
        r = remap_restore_links(remaps, error);
    if (r == 0)
        r = accept_changed_files(restore, root, error);
    if (r == 0)
        r = restore->request->rehearsal ? rehearsal_replace_files(common->images, error)
                                        : report_other_writers(restore, root, error);
    restore->directories = remap_missing_directories(common->images, root);
    if (r == 0)
        r = restore_workload(restore, error);
    if (r < 0)
        supervisor_done(&restore->supervisor); /* also ends CRIU */
    remap_remove_links(remaps);
    if (r < 0) {
        remap_remove_ghosts(common->images);
        restore_remove_files(common, root);
    }
    remove_directories_of_criu(restore);
    /* Closing would not release the lock while a child has a copy of the descriptor. */
    if (common->lock >= 0)
        (void)flock(common->lock, LOCK_UN);
    phases_end(&common->phases);
    if (r < 0)
        return r;
    report_other_name(restore);
    report_pipe(restore);
    return 0;
}

/* Frees everything. What still exists here belongs to a failed restore. */
static void workload_restore_done(struct workload_restore *restore)
{
    supervisor_done(&restore->supervisor);
    workload_done(&restore->workload);
    close_fd(&restore->directory);
    close_fd(&restore->lock);
    close_fd(&restore->root_process);
    close_fd(&restore->gpu_library);
    close_fd(&restore->shm);
    close_fd(&restore->criu_sender);
    free(restore->name);
    restore_done(&restore->common);
}

int restore_run(const struct restore_request *request, struct restore_result *ret_result,
                struct supervisor *ret_supervisor, struct error *error)
{
    CLEANUP(workload_restore_done)
    struct workload_restore restore = {.common = RESTORE_INIT,
                                       .request = request,
                                       .directory = -1,
                                       .lock = -1,
                                       .root_process = -1,
                                       .gpu_library = -1,
                                       .shm = -1,
                                       .criu_sender = -1,
                                       .supervisor = SUPERVISOR_INIT,
                                       .workload = WORKLOAD_INIT};
    const char *state = request->options.state;
    struct error failure = ERROR_INIT;
    int r;

    restore.common.options = &request->options;
    phases_begin(&restore.common.phases, request->options.reporter);
    interrupt_set_timeout(request->rehearsal ? 0 : request->options.timeout_seconds);
    r = restore_steps(&restore, &failure);
    interrupt_set_timeout(0);
    restore_explain_failure(&restore.common, &failure);
    group_leave(STEAL_PTR(restore.common.group), &failure);
    if (r < 0) {
        supervisor_done(&restore.supervisor);
        /* An earlier workload of this name keeps its record and its log. */
        if (restore.record_is_new)
            workload_forget(state, restore.name);
        if (request->rehearsal) /* the mount namespace is lost; options.criu_log has the log */
            restore_remove_logs(&restore.common);
        else
            restore_keep_logs(&restore.common, &failure);
        error_move(error, &failure);
        return r;
    }
    restore_remove_logs(&restore.common);
    *ret_result = (struct restore_result){
        .workload = restore.workload,
        .log = workload_path(state, restore.name, "log"),
        .log_start = restore.log_start,
        .reference = text_copy_or_null(restore.workload.snapshot),
        .seconds = phases_seconds(&restore.common.phases),
        .phases = json_incref(restore.common.phases.list),
    };
    restore.workload = WORKLOAD_INIT;
    *ret_supervisor = restore.supervisor;
    restore.supervisor = SUPERVISOR_INIT;
    return 0;
}

void restore_result_done(struct restore_result *result)
{
    workload_done(&result->workload);
    free(result->log);
    free(result->reference);
    json_decref(result->phases);
    *result = (struct restore_result){0};
}
