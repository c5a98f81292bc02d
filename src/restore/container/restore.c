/* SPDX-License-Identifier: Apache-2.0 */
#include "restore/container/restore.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "basic/child.h"
#include "basic/cleanup.h"
#include "basic/fault.h"
#include "basic/file.h"
#include "basic/interrupt.h"
#include "basic/json-member.h"
#include "basic/lock.h"
#include "basic/text.h"
#include "bulk/bulk.h"
#include "container/own.h"
#include "criu/images/images.h"
#include "criu/images/sizes.h"
#include "criu/images/volumes.h"
#include "proc/namespaces.h"
#include "proc/process.h"
#include "protocol/nsrestore.h"
#include "protocol/vocabulary.h"
#include "restore/container/target.h"
#include "restore/files.h"
#include "rootfs/ids.h"
#include "state/remap.h"

static bool is_known_to_differ(const json_t *source, const char *key, const char *target)
{
    const char *had = json_string_value(json_object_get(source, key));

    return had && target && !text_equal(had, target);
}

/* Checks that the target has the same image, because the processes have its programs and libraries
 * mapped. */
static int check_image(const struct container_restore *restore, struct error *error)
{
    const struct container_restore_request *request = restore->request;
    const json_t *source = restore->common.plan.container;
    const char *name = json_string_value(json_object_get(source, "image"));

    if (request->any_image || (!is_known_to_differ(source, "image_digest", request->image_digest) &&
                               !is_known_to_differ(source, "image_id", request->image_id)))
        return 0;
    if (!name || !request->image || text_equal(name, request->image))
        return error_set(error, "target-image", EINVAL,
                         "The target container runs another build of the image%s%s",
                         name ? " " : "", name ? name : "");
    return error_set(error, "target-image", EINVAL,
                     "The snapshot was taken from the image %s, but the target container runs %s",
                     name, request->image);
}

/* The target of a rehearsal has the namespaces of a copy. But its overlays hide which kinds of
 * mounts there are, and its process has our own rights. These are taken from the source. */
static int describe_target_by_source(struct container_restore *restore, struct error *error)
{
    struct container_view *target = &restore->target;
    struct container_view source = CONTAINER_VIEW_INIT, copy = *target;
    int r = container_view_read(restore->request->source, &source, error);

    if (r < 0)
        return r;
    *target = source;
    target->pid = copy.pid;
    target->process = copy.process;
    target->root = copy.root;
    target->namespaces = copy.namespaces;
    /* Seccomp filters are not compared, because the images already have those of the same
     * container. */
    target->credentials.seccomp = SECCOMP_MODE_DISABLED;
    /* The two views swap descriptors, so this frees exactly what `target` does not use. */
    copy.process = source.process;
    copy.root = source.root;
    container_view_done(&copy);
    return 0;
}

static bool is_on_mount(const struct container_view *target, const char *path, enum mount_role role)
{
    const struct mount *mount = mount_table_find_path(&target->mounts, path);

    return mount && target->roles[mount - target->mounts.mounts] == role;
}

/* Files of the image and of a tmpfs get their saved contents later. */
static bool is_on_volume(const char *path, const void *context)
{
    return is_on_mount(context, path, MOUNT_VOLUME);
}

static bool is_on_image(const char *path, const void *context)
{
    return is_on_mount(context, path, MOUNT_ROOT);
}

/* Other containers can have locked files of a volume, and processes of the target also those of its
 * image. A rehearsal has copies of the files, so the locks of its source don't matter. */
static int check_locks(const struct container_restore *restore,
                       bool (*includes)(const char *path, const void *context), struct error *error)
{
    const struct restore_present_files present = {
        .root = restore->target.root, .includes = includes, .context = &restore->target};

    return restore->request->rehearsal ? 0 : restore_check_locks(&restore->common, &present, error);
}

/* A node may have more GPUs than the target. */
static int check_gpus(struct container_restore *restore, struct error *error)
{
    CLEANUP(close_fd) int devices = container_open_directory(&restore->target, "/dev");
    CLEANUP(free_ptr) char *environment = NULL;
    struct restore_gpu_limits limits = {.devices = devices, .same_driver = true};
    size_t length = 0;
    int r = target_check_driver(restore, error);

    if (r < 0)
        return r;
    if (file_read(restore->target.process, "environ", ENVIRONMENT_MAXIMUM, &environment, &length) ==
        0)
        limits.visible = process_find_variable(environment, length, "NVIDIA_VISIBLE_DEVICES");
    return restore_check_gpus(&restore->common, &limits, error);
}

/* Whether the target has an entry point that waits for an agent. */
static bool target_waits(const struct container_restore *restore)
{
    struct process process = PROCESS_INIT;
    bool waits = process_read_at(restore->target.process, &process, NULL) == 0 &&
                 text_equal(process.comm, PROCESS_WAITS);

    process_done(&process);
    return waits;
}

/* Each restore traces the target's processes until it ends, so several go one after the other. The
 * lock is that of capture_source_lock(). */
static int wait_for_others(const struct container_restore *restore, struct error *error)
{
    if (flock(restore->target.process, LOCK_EX | LOCK_NB) < 0 && errno == EWOULDBLOCK)
        reporter_note(restore->common.options->reporter,
                      "Waiting for another checkpoint or restore of the target container");
    return lock_wait(restore->target.process, error);
}

/* Snapshots of earlier versions contain the tmpfs of NVIDIA's toolkit. The target has its own. */
static void forget_toolkit_tmpfs(struct container_restore *restore)
{
    const json_t *saved = json_object_get(restore->common.plan.container, "memory");
    json_t *memory = json_array();

    for (size_t i = 0; i < json_array_size(saved); i++) {
        if (!container_is_toolkit_tmpfs(json_member_text(json_array_get(saved, i), "point")))
            (void)json_array_append(memory, json_array_get(saved, i));
    }
    restore->source = json_deep_copy(restore->common.plan.container);
    (void)json_object_set_new(restore->source, "memory", memory);
    restore->common.plan.container = restore->source;
}

/* Opens the snapshot and checks it against the target. Nothing has been changed so far. */
static int check_snapshot(struct container_restore *restore, struct error *error)
{
    const struct container_restore_request *request = restore->request;
    struct restore *common = &restore->common;
    int r;

    if (request->own ? !own_container_is_first(request->target)
                     : !container_is_first(request->target))
        return error_set(error, "target-unfit", EINVAL,
                         "Process %d is not the first one of a running container",
                         (int)request->target);
    r = restore_open(common, error);
    if (r < 0)
        return r;
    if (!common->plan.container)
        return error_set(error, "not-a-container", 0, "Snapshot %s was not taken of a container",
                         snapshot_id(common->snapshot));
    forget_toolkit_tmpfs(restore);
    r = restore_choose_tcp(common, error);
    if (r < 0)
        return r;
    r = criu_find(&common->criu, error);
    if (r < 0)
        return r;
    r = container_view_read(request->target, &restore->target, error);
    if (r == 0 && request->rehearsal)
        r = describe_target_by_source(restore, error);
    if (r < 0)
        return r;
    if (!request->own && !request->rehearsal)
        r = wait_for_others(restore, error);
    if (r < 0)
        return r;
    restore->waits = request->waits || target_waits(restore);
    r = target_read_authority(restore, error);
    if (r < 0)
        return r;
    r = snapshot_open_bulk(common->snapshot, &restore->bulk, error);
    if (r < 0)
        return r;
    r = target_launcher_start(restore, error);
    if (r < 0)
        return r;
    r = restore_check_processor(common, error);
    if (r < 0)
        return r;
    r = check_gpus(restore, error);
    if (r < 0)
        return r;
    r = check_image(restore, error);
    if (r < 0)
        return r;
    r = target_check(restore, error);
    if (r == 0 && restore->request->check)
        r = restore->request->check(restore->request->check_context, common->snapshot, error);
    if (r < 0)
        return r;
    r = check_locks(restore, is_on_volume, error);
    return r < 0 ? r : fault_point("restore-check", error);
}

/* Gives a pipe to the target's user, because CRIU opens it again as that user. Not all runtimes do
 * this in a user namespace. */
static void change_owner_of_pipe(const struct container_restore *restore, int fd)
{
    enum { EFFECTIVE = 1 };
    const struct credentials *user = &restore->target.credentials;
    struct stat st;

    if (fd >= 0 && restore->target.own_user_ids && fstat(fd, &st) == 0 && S_ISFIFO(st.st_mode) &&
        st.st_uid == 0)
        (void)!fchown(fd, user->users[EFFECTIVE], user->groups[EFFECTIVE]);
}

static int steal_terminal(void *context)
{
    /* Only the leader of a session that has no terminal can take one away from another session. So
     * this runs in a new session. */
    return setsid() < 0 || ioctl(*(const int *)context, TIOCSCTTY, 1) < 0 ? -errno : 0;
}

static void detach_terminal(const struct container_restore *restore, int fd)
{
    /* The terminal belongs to the session of the target's first process. CRIU normally takes it
     * away from there, which root of a user namespace may not do. But a terminal is free once its
     * session has ended, so a short-lived child takes it here. */
    if (restore->target.own_user_ids && fd >= 0 && isatty(fd))
        (void)child_run(CHILD_DIES_WITH_PARENT, steal_terminal, &fd);
}

/* Returns a replacement for an external file: the target's own standard input or output, or
 * /dev/null if it has none. */
static int open_replacement(const struct container_restore *restore, int process,
                            const struct replacement *replacement)
{
    int number = replacement->stdio >= 0 ? replacement->stdio : replacement->writes ? 1 : 0;
    int fd = (int)syscall(SYS_pidfd_getfd, process, number, 0);

    change_owner_of_pipe(restore, fd);
    if (replacement->terminal)
        detach_terminal(restore, fd);
    return fd >= 0 ? fd : open("/dev/null", O_RDWR | O_CLOEXEC);
}

/* Starts the helper, which enters the target and starts CRIU there. */
static int start_helper(struct container_restore *restore, struct criu_session **ret_session,
                        struct error *error)
{
    const struct restore_plan *plan = &restore->common.plan;
    CLEANUP(close_fd)
    int process = (int)syscall(SYS_pidfd_open, restore->target.pid, 0);
    CLEANUP(free_ptr) int *inherited = allocate((plan->replacement_count + 1) * sizeof *inherited);
    struct criu_session_options session = {
        .work_directory = restore->common.logs,
        .timeout_seconds = restore->common.options->timeout_seconds,
    };
    int r;

    for (size_t i = 0; i < plan->replacement_count; i++)
        inherited[i] = open_replacement(restore, process, &plan->replacements[i]);
    r = target_helper_start(restore, inherited, error);
    for (size_t i = 0; i < plan->replacement_count; i++)
        close_fd(&inherited[i]);
    target_mounts_done(&restore->mounts);
    if (r < 0)
        return r;
    /* The mount namespace of the restored processes exists now, and none of them runs yet. */
    r = target_guard_follow_helper(restore, error);
    if (r < 0)
        return r;
    session.watch = restore->helper.output;
    return criu_session_open(restore->criu_receiver, &session, ret_session, error);
}

/* Returns whether CRIU needs a writable /proc/sys for the settings of a new IPC namespace. It is
 * read-only in containers. CRIU normally mounts its own /proc to write them, but root of a user
 * namespace can't do that. */
static bool writes_settings(const struct container_restore *restore)
{
    return restore->target.own_user_ids && restore->common.plan.system_v;
}

/* Lets the helper mount a /proc for the new pid namespace. CRIU has created the namespace and its
 * first process, and waits. */
static int mount_proc(struct container_restore *restore, pid_t pid, struct error *error)
{
    CLEANUP(free_ptr) char *message = NULL;
    int r = namespace_pid_to_outer(restore->target.pid, pid, &restore->first, error);

    if (r < 0)
        return r;
    message = text_format("%s%d", writes_settings(restore) ? NSRESTORE_SETTINGS : NSRESTORE_PROC,
                          (int)restore->first);
    return target_helper_request(&restore->helper, message, error);
}

/* Makes the last checks before the processes run. */
static int check_before_they_run(const struct container_restore *restore, struct error *error)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    int r = process_tree_read(restore->first, &tree, error);

    if (r == 0)
        r = target_check_processes(restore, &tree, error);
    if (r == 0)
        r = target_lower_limits(restore, &tree, error);
    if (r == 0)
        target_check_marker(restore, restore->first);
    /* From here on CRIU would let them run even if it fails. So after an error, or at the end of a
     * rehearsal, this kills them first: all processes of a pid namespace end with the first one. */
    if (r < 0 || restore->request->rehearsal)
        (void)kill(restore->first, SIGKILL);
    return r;
}

/* CRIU restores the processes, and keeps them stopped until everything about them is right. */
static int restore_processes_in_target(struct container_restore *restore,
                                       struct criu_session *session, struct error *error)
{
    pid_t pid;
    int r = restore_request_processes(&restore->common, session, error);

    if (r < 0)
        return r;
    r = criu_session_reach(session, CRIU_STOP_NAMESPACES, &pid, error);
    if (r < 0)
        return r;
    r = mount_proc(restore, pid, error);
    if (r < 0)
        return r;
    r = criu_session_reach(session, CRIU_STOP_RESTORED, NULL, error);
    if (r == 0 && writes_settings(restore))
        r = target_helper_request(&restore->helper, NSRESTORE_PROTECT, error);
    if (r < 0)
        return r;
    r = restore_complete_stopped_processes(&restore->common, restore->first,
                                           &restore->target.credentials, error);
    if (r < 0)
        return r;
    r = criu_session_reach(session, CRIU_STOP_READY, NULL, error);
    if (r < 0)
        return r;
    remap_remove_directories(STEAL_PTR(restore->directories), restore->target.root);
    r = check_before_they_run(restore, error);
    if (r < 0 || restore->request->rehearsal)
        return r;
    return criu_session_reach(session, CRIU_STOP_DONE, NULL, error);
}

static int accept_changed_files(const struct container_restore *restore, struct error *error)
{
    const struct criu_sizes_request request = {.images = restore->common.images,
                                               .root = restore->target.root,
                                               .is_present = is_on_volume,
                                               .context = &restore->target,
                                               .any_size = restore->request->any_files,
                                               .append_output = restore->request->append_output};

    return criu_images_accept_sizes(&request, error);
}

static int check_volume_files(const struct container_restore *restore, struct error *error)
{
    const struct restore_present_files present = {restore->target.root, is_on_volume,
                                                  &restore->target};
    int r = 0;

    if (!restore->request->any_files)
        r = restore_compare_files(&restore->common, present.root, restore->request->append_output,
                                  error);
    return r < 0 ? r : restore_check_writers(&restore->common, &present, error);
}

static int follow_volumes(const struct container_restore *restore, struct error *error)
{
    CLEANUP(free_ptr) char *lost = NULL;
    CLEANUP(free_ptr) char *note = NULL;
    int r = criu_images_follow_volumes(restore->common.images, restore->target.root, &lost, error);

    if (r == 0 && lost) {
        note = text_format("The target lacks files that the processes watch, and they won't notice "
                           "changes of them: %s",
                           lost);
        reporter_note(restore->common.options->reporter, note);
    }
    return r;
}

/* Prepares everything that needs no change to the target. */
static int prepare_restore(struct container_restore *restore, struct error *error)
{
    struct restore *common = &restore->common;
    int r = 0;

    /* In a target with a user namespace, CRIU is root of that namespace only and has no other
     * rights on this machine. So the files that it reads and writes here must belong to that
     * root. */
    if (restore->target.own_user_ids)
        r = namespace_open(restore->target.process, NAMESPACE_USER, &restore->user_namespace,
                           error);
    if (r == 0)
        r = restore_prepare_images(common, restore->user_namespace, error);
    if (r == 0)
        r = target_adapt_network(restore, error);
    if (r == 0)
        r = target_add_protection(restore, error);
    if (r == 0)
        r = follow_volumes(restore, error);
    if (r == 0 && !restore->request->rehearsal)
        r = check_volume_files(restore, error);
    if (r == 0)
        r = accept_changed_files(restore, error);
    if (r < 0)
        return r;
    /* Paths in malicious images could make CRIU create files among these, after they have been
     * checked. */
    r = snapshot_protect_view(common->snapshot, restore->user_namespace);
    if (r < 0)
        return error_set(error, "user-mapping", r, "Can't protect the snapshot from the target");
    return restore_open_gpus(common, error);
}

/* Makes the first changes to the target. */
static int restore_files(struct container_restore *restore, struct error *error)
{
    int r = target_guard_start(restore, error);

    /* These mounts are attached nowhere, so the guard can record the target meanwhile. */
    if (r == 0)
        r = target_make_mounts(restore, &restore->mounts, error);
    if (r == 0)
        r = target_guard_begin(restore, error);
    if (r == 0)
        r = target_make_identity(restore, &restore->mounts, error);
    if (r == 0)
        r = target_apply_rootfs(restore, error);
    if (r == 0)
        r = target_guard_create_missing_files(restore, error);
    bulk_free(STEAL_PTR(restore->bulk));
    restore->directories = remap_missing_directories(restore->common.images, restore->target.root);
    /* Changed files of the image are new ones, which have no locks. */
    return r < 0 ? r : check_locks(restore, is_on_image, error);
}

/* All steps of a restore into a container in order. */
static int restore_steps(struct container_restore *restore, struct error *error)
{
    struct restore *common = &restore->common;
    struct criu_session *session = NULL;
    int r;

    phases_next(&common->phases, "check");
    r = check_snapshot(restore, error);
    if (r < 0)
        return r;
    phases_next(&common->phases, "prepare");
    /* Stopping the target's processes takes a while, so it begins before the checks. */
    r = target_stopper_start(restore, error);
    if (r < 0)
        return r;
    r = prepare_restore(restore, error);
    if (r < 0)
        return r;
    /* After prepare_restore(), so that these are the images that CRIU will read. */
    r = target_check_images(restore, error);
    if (r < 0)
        return r;
    r = target_check_files(restore, error);
    if (r < 0)
        return r;
    r = target_stopper_wait(restore, error);
    if (r < 0)
        return r;
    /* An entry point waits for a limited time, and then starts its program. Now that it is stopped,
     * it can't do that any more. */
    if (restore->waits && !target_waits(restore))
        return error_set(error, "target-started", EBUSY,
                         "The target container has started its program while the restore was "
                         "prepared");

    /* Everything that can be checked in advance has been checked. */
    phases_next(&common->phases, "files");
    r = restore_files(restore, error);
    if (r < 0)
        return r;

    phases_next(&common->phases, "enter");
    r = fault_point("restore-supervisor", error);
    if (r < 0)
        return r;
    r = start_helper(restore, &session, error);
    if (r < 0)
        return r;
    phases_next(&common->phases, "restore");
    r = restore_processes_in_target(restore, session, error);
    /* CRIU would wait for the killed processes, which only end with CRIU, until nsrestore notices
     * that. So nsrestore ends first, and ends CRIU. */
    if (r == 0 && restore->request->rehearsal)
        target_helper_undo(&restore->helper);
    criu_session_free(session);
    r = restore_finish_gpus(common, r, error);
    if (r < 0 || restore->request->rehearsal)
        return r;
    r = fault_point("restore-resumed", error);
    if (r == 0)
        r = restore_group_wait(common, error);
    if (r < 0)
        return r;
    r = target_helper_request(&restore->helper, NSRESTORE_RELEASE, error);
    phases_end(&common->phases);
    return r;
}

/* Undoes a failed restore. The helper does this itself, but may be the process that was killed. */
static void undo_restore(struct container_restore *restore)
{
    CLEANUP(error_done) struct error problem = ERROR_INIT;
    CLEANUP(free_ptr) char *note = NULL;

    target_helper_undo(&restore->helper);
    if (restore->first > 0 && container_is_first(restore->first))
        (void)kill(restore->first, SIGKILL);
    if (target_guard_finish(restore, false, &problem) == 0)
        return;
    note = text_format("files of the snapshot remain in the target: %s [target-dirty]",
                       problem.message);
    reporter_note(restore->common.options->reporter, note);
}

static void container_restore_done(struct container_restore *restore)
{
    target_mounts_done(&restore->mounts);
    bulk_free(restore->bulk);
    leaf_done(&restore->port_keeper);
    leaf_done(&restore->launcher);
    leaf_done(&restore->stopper);
    container_view_done(&restore->target);
    authority_done(&restore->authority);
    close_fd(&restore->user_namespace);
    criu_names_free(restore->directories);
    close_fd(&restore->criu_receiver);
    close_fd(&restore->criu_sender);
    restore_done(&restore->common);
    json_decref(restore->source);
}

int container_restore_run(const struct container_restore_request *request,
                          struct container_restore_result *ret_result, struct error *error)
{
    CLEANUP(container_restore_done)
    struct container_restore restore = {.common = RESTORE_INIT,
                                        .request = request,
                                        .target = CONTAINER_VIEW_INIT,
                                        .authority = AUTHORITY_INIT,
                                        .user_namespace = -1,
                                        .port_keeper = LEAF_INIT,
                                        .stopper = LEAF_INIT,
                                        .launcher = LEAF_INIT,
                                        .guard = LEAF_INIT,
                                        .helper = TARGET_HELPER_INIT,
                                        .marker = {.directory = -1},
                                        .criu_receiver = -1,
                                        .criu_sender = -1};
    const struct snapshot *snapshot;
    struct error failure = ERROR_INIT;
    pid_t inner = 0;
    int r;

    restore.common.options = &request->options;
    phases_begin(&restore.common.phases, request->options.reporter);
    interrupt_set_timeout(request->rehearsal ? 0 : request->options.timeout_seconds);
    r = restore_steps(&restore, &failure);
    interrupt_set_timeout(0);
    restore_explain_failure(&restore.common, &failure);
    if (r < 0 || request->rehearsal)
        undo_restore(&restore);
    else
        (void)target_guard_finish(&restore, true, NULL);
    group_leave(STEAL_PTR(restore.common.group), &failure);
    if (request->rehearsal) { /* the capture has the log (options.criu_log) and reports the error */
        restore_remove_logs(&restore.common);
        error_move(error, &failure);
        return r;
    }
    if (r < 0) {
        restore_keep_logs(&restore.common, &failure);
        error_move(error, &failure);
        return r;
    }
    (void)namespace_pid_to_inner(restore.target.pid, restore.first, &inner, NULL);
    snapshot = restore.common.snapshot;
    *ret_result = (struct container_restore_result){
        .pid = restore.first,
        .inner_pid = inner,
        .reference = text_format("%s@%s", snapshot_id(snapshot), snapshot_version(snapshot)),
        .helper = target_helper_finish(&restore.helper),
        .seconds = phases_seconds(&restore.common.phases),
        .phases = json_incref(restore.common.phases.list),
    };
    restore_remove_logs(&restore.common);
    return 0;
}

void container_restore_result_done(struct container_restore_result *result)
{
    free(result->reference);
    json_decref(result->helper);
    json_decref(result->phases);
    *result = (struct container_restore_result){0};
}
