/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the rights of the restored processes twice: in the images, before CRIU reads them, and in
 * the kernel, before the restored processes run. The first check lets a restore fail before
 * anything is changed. The second one doesn't depend on how well we understand CRIU's images.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/capability.h>
#include <linux/seccomp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "base/proc/process.h"
#include "base/proc/tree.h"
#include "host/criu/images/check-files.h"
#include "host/criu/images/check-namespaces.h"
#include "host/criu/images/credentials.h"
#include "host/criu/images/images.h"
#include "host/files/ids.h"
#include "operations/restore/container/limits.h"
#include "operations/restore/container/target.h"

enum { RIGHTS_MAXIMUM = 100000 }; /* an environment variable has 128 KiB at most */

static void translate_ids(const struct rootfs_ids *ids, struct credentials *credentials)
{
    for (size_t i = 0; i < CREDENTIAL_IDS; i++) {
        credentials->users[i] = id_as_inside(&ids->users, credentials->users[i]);
        credentials->groups[i] = id_as_inside(&ids->groups, credentials->groups[i]);
    }
    for (size_t i = 0; i < credentials->more_group_count; i++)
        credentials->more_groups[i] = id_as_inside(&ids->groups, credentials->more_groups[i]);
}

int target_read_authority(struct container_restore *restore, struct error *error)
{
    const struct container_view *target = &restore->target;
    struct authority *authority = &restore->authority;
    int r = target->credentials.seccomp == SECCOMP_MODE_FILTER
                ? filter_list_read(target->pid, &authority->filters, error)
                : 0;

    if (r < 0)
        return error_wrap(error, r, "The target");
    authority->credentials = credentials_copy(&target->credentials);
    translate_ids(&target->ids, &authority->credentials);
    authority->ids = target->ids;
    authority->root = target->root;
    authority->process = target->process;
    authority->makes_devices =
        !target->own_user_ids && credentials_have(&authority->credentials, CAP_MKNOD);
    return 0;
}

/*
 * Extends the images by the target's seccomp filters and security label. The filters of the
 * snapshot are not compared with those of the target: the same security profile gives different
 * programs with each version of a runtime, and even in two containers.
 *
 * A process without CAP_SYS_ADMIN can only install a filter together with no_new_privs; otherwise a
 * filter could make a setuid program believe that it has dropped its rights. So filters of
 * processes without that flag come from the source's container, and are replaced by those of the
 * target. Other processes get the target's filters in addition to their own. A security label
 * always comes from the container, and is replaced, also by none.
 */
static bool may_filter(const struct authority *authority)
{
    return credentials_have(&authority->credentials, CAP_SYS_ADMIN);
}

int target_add_protection(const struct container_restore *restore, struct error *error)
{
    CLEANUP(criu_threads_done) struct criu_threads all = CRIU_THREADS_INIT;
    const struct authority *authority = &restore->authority;
    int images = restore->common.images;
    int r = restore_replace_labels(&restore->common, authority->credentials.label, error);

    /* The images of a rehearsal already have the filters of the same container. */
    if (r < 0 || restore->copy_of)
        return r;
    r = criu_threads_read(images, &all, error);
    return r < 0 ? r
                 : criu_filters_extend(&all, &authority->filters, may_filter(authority), images,
                                       error);
}

/* Checks the seccomp filters of a thread. `main` is the main thread of the same process. */
static int check_filters(const struct authority *authority, const struct criu_threads *all,
                         const struct criu_thread *main, const struct criu_thread *thread,
                         const char *who, struct error *error)
{
    const struct criu_thread *from = thread;

    if (authority->credentials.seccomp == SECCOMP_MODE_DISABLED ||
        thread->credentials.seccomp == SECCOMP_MODE_STRICT)
        return 0;
    /* If all threads have the same filters, CRIU saves them only for the main thread. */
    if (thread->credentials.seccomp == SECCOMP_MODE_DISABLED &&
        main->credentials.seccomp == SECCOMP_MODE_FILTER &&
        criu_filters_are_shared(all, main->first_filter))
        from = main;
    if (from->credentials.seccomp != SECCOMP_MODE_FILTER)
        return error_set(error, "target-privileges", EPERM,
                         "%s has no seccomp filter, but the target has one", who);
    if (criu_filters_include(all, from->first_filter, &authority->filters))
        return 0;
    return error_set(error, "target-privileges", EPERM,
                     "%s has other seccomp filters than the target", who);
}

static char *describe_thread(const struct criu_thread *thread)
{
    return thread->process == thread->thread
               ? text_format("Process %d of the snapshot", (int)thread->process)
               : text_format("Thread %d of the snapshot's process %d", (int)thread->thread,
                             (int)thread->process);
}

/* Returns whether a thread has more capabilities than the target. Only then do those of its program
 * file matter. */
static bool has_more_capabilities(const struct authority *authority,
                                  const struct credentials *thread)
{
    return thread->capabilities[CAPABILITIES_PERMITTED] &
           ~authority->credentials.capabilities[CAPABILITIES_PERMITTED];
}

static int check_thread(const struct authority *authority, int images,
                        const struct criu_threads *all, const struct criu_thread *main,
                        const struct criu_thread *thread, struct error *error)
{
    const struct credentials *credentials = &thread->credentials;
    CLEANUP(free_ptr) char *who = describe_thread(thread);
    uint64_t program = has_more_capabilities(authority, credentials)
                           ? authority_program_capabilities(authority, images, thread->process)
                           : 0;
    int r = authority_check(authority, credentials, program, who, error);

    return r < 0 ? r : check_filters(authority, all, main, thread, who, error);
}

int authority_check_threads(const struct authority *authority, int images,
                            const struct criu_threads *all, struct error *error)
{
    const struct criu_thread *main = NULL;
    int r = 0;

    for (size_t i = 0; r == 0 && i < all->count; i++) {
        const struct criu_thread *thread = &all->threads[i];

        main = thread->process == thread->thread ? thread : main;
        assert(main); /* the main thread of each process comes first */
        r = check_thread(authority, images, all, main, thread, error);
    }
    return r;
}

/* Checks the deleted files of the snapshot: a process that has one open can still execute it. */
static int check_deleted_files(const struct authority *authority, int images, struct error *error)
{
    CLEANUP(free_ptr) struct criu_deleted_file *files = NULL;
    size_t count = 0;
    int r = criu_images_deleted_files(images, &files, &count, error);

    for (size_t i = 0; r == 0 && i < count; i++) {
        uint32_t mode = files[i].mode;

        if ((S_ISCHR(mode) || S_ISBLK(mode)) && !authority->makes_devices)
            r = error_set(error, "target-privileges", EPERM,
                          "The snapshot's processes have a deleted device open, which the target "
                          "could not have made");
        else if (!rootfs_may_be_made(&authority->credentials, mode, files[i].user, files[i].group))
            r = error_set(error, "target-privileges", EPERM,
                          "The snapshot's processes have a deleted file open that gives the rights "
                          "of user %u or group %u (setuid, setgid)",
                          files[i].user, files[i].group);
    }
    return r;
}

static uint64_t join_permitted_sets(const struct authority *authority,
                                    const struct criu_threads *all)
{
    uint64_t capabilities = authority->credentials.capabilities[CAPABILITIES_PERMITTED];

    for (size_t i = 0; i < all->count; i++)
        capabilities |= all->threads[i].credentials.capabilities[CAPABILITIES_PERMITTED];
    return capabilities;
}

int authority_check_files(const struct authority *authority, int images,
                          const struct criu_threads *all, struct error *error)
{
    int r = criu_images_check_files(images, join_permitted_sets(authority, all), error);

    return r < 0 ? r : check_deleted_files(authority, images, error);
}

char *authority_describe(const struct authority *authority, const struct criu_threads *all,
                         bool has_own_ipc)
{
    enum { EFFECTIVE = 1 };
    const struct credentials *own = &authority->credentials;
    uint64_t capabilities = own->capabilities[CAPABILITIES_PERMITTED];
    struct buffer text = BUFFER_INIT(RIGHTS_MAXIMUM);
    bool all_in_groups = true;

    /* A program file may give this capability, which only helps to bind sockets. */
    capabilities |= join_permitted_sets(authority, all) & UINT64_C(1) << CAP_NET_BIND_SERVICE;
    /* System V objects get a new IPC namespace, so this capability gives no access to those of
     * others. */
    if (has_own_ipc)
        capabilities |= UINT64_C(1) << CAP_IPC_OWNER;
    if (authority->directory)
        capabilities |= UINT64_C(1) << CAP_DAC_READ_SEARCH;
    (void)buffer_printf(&text, "%u %u %" PRIx64, own->users[EFFECTIVE], own->groups[EFFECTIVE],
                        capabilities);
    /* A process without supplementary groups would keep those of CRIU. */
    for (size_t i = 0; i < all->count; i++)
        all_in_groups &= all->threads[i].credentials.more_group_count > 0;
    /* Groups beyond the limit are dropped. */
    for (size_t i = 0; all_in_groups && i < own->more_group_count; i++)
        (void)buffer_printf(&text, " %u", own->more_groups[i]);
    return text.data;
}

static int check_room_for_threads(const struct container_restore *restore, size_t threads,
                                  struct error *error)
{
    enum { LEAST_HELPERS = 4 }; /* CRIU and the processes around it */
    uint64_t left = cgroup_tasks_left(restore->target.pid);

    if (left >= threads + LEAST_HELPERS)
        return 0;
    return error_set(error, "limit-tasks", 0,
                     "The snapshot has %zu threads, and the target may start only %u more", threads,
                     (unsigned)left);
}

/* The images are untrusted, and CRIU works with more rights than the target. So this checks
 * everything that CRIU would create or open, and not only the rights of the threads. */
int target_check_images(struct container_restore *restore, struct error *error)
{
    CLEANUP(criu_threads_done) struct criu_threads all = CRIU_THREADS_INIT;
    const bool system_v = restore->common.saved->container.system_v;
    int images = restore->common.images;
    int r = criu_images_check_namespaces(images, system_v, error);

    if (r == 0)
        r = criu_images_check_removed(images, error);
    if (r == 0)
        r = criu_threads_read(images, &all, error);
    if (r == 0)
        r = check_room_for_threads(restore, all.count, error);
    if (r == 0)
        r = authority_check_threads(&restore->authority, images, &all, error);
    if (r == 0)
        r = authority_check_files(&restore->authority, images, &all, error);
    if (r == 0 && restore->target.own_user_ids && system_v)
        r = criu_images_check_settings(images, error);
    /* A container that restores into itself has no other rights. */
    if (r == 0 && !restore->request->own)
        restore->rights = authority_describe(&restore->authority, &all, system_v);
    return r < 0 ? r : criu_threads_check_capabilities(&all, true, error);
}

static int check_live_thread(const struct authority *authority, int process, pid_t pid,
                             pid_t thread, struct error *error)
{
    CLEANUP(credentials_done) struct credentials credentials = CREDENTIALS_INIT;
    CLEANUP(free_ptr) char *path = text_format("task/%d", (int)thread);
    CLEANUP(free_ptr) char *who = text_format("Restored process %d", (int)pid);
    CLEANUP(close_fd) int task = openat(process, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    uint64_t program;
    int r;

    if (task < 0)
        return process_error(error, errno, pid, path);
    r = credentials_read_at(task, pid, &credentials, error);
    if (r < 0)
        return r;
    translate_ids(&authority->ids, &credentials);
    program = has_more_capabilities(authority, &credentials)
                  ? authority_live_program_capabilities(authority, process)
                  : 0;
    r = authority_check(authority, &credentials, program, who, error);
    if (r == 0)
        r = authority_check_label(authority, &credentials, who, error);
    /* CRIU traces the thread, and only the tracer can read seccomp filters, so they are only
     * counted here. */
    if (r == 0 && authority->credentials.seccomp != SECCOMP_MODE_DISABLED &&
        (credentials.seccomp == SECCOMP_MODE_DISABLED ||
         (credentials.seccomp == SECCOMP_MODE_FILTER &&
          credentials.filters < authority->credentials.filters)))
        r = error_set(error, "target-privileges", EPERM,
                      "%s has fewer seccomp filters than the target", who);
    return r;
}

int authority_check_process(const struct authority *authority, int process, pid_t pid,
                            struct error *error)
{
    CLEANUP(free_ptr) pid_t *threads = NULL;
    size_t count = 0;
    int r = process_threads(process, &threads, &count, error);

    for (size_t i = 0; r == 0 && i < count; i++)
        r = check_live_thread(authority, process, pid, threads[i], error);
    return r < 0 ? r : authority_check_open_files(authority, process, pid, error);
}

static int check_live_process(const struct container_restore *restore, pid_t pid,
                              struct error *error)
{
    CLEANUP(close_fd) int process = -1;
    int r = process_open(pid, &process, error);

    if (r == 0)
        r = authority_check_process(&restore->authority, process, pid, error);
    return r < 0 ? r : target_check_namespaces(restore, process, pid, error);
}

int target_check_processes(const struct container_restore *restore, const struct process_tree *tree,
                           struct error *error)
{
    int r = 0;

    for (size_t i = 0; r == 0 && i < tree->count; i++) {
        if (tree->processes[i].state != 'Z')
            r = check_live_process(restore, tree->processes[i].pid, error);
    }
    return r;
}

int target_lower_limits(const struct container_restore *restore, const struct process_tree *tree,
                        struct error *error)
{
    /* The first process of a rehearsal's target belongs to this program and has its limits. */
    pid_t like = restore->copy_of ? restore->copy_of : restore->target.pid;
    bool favoured = credentials_have(&restore->authority.credentials, CAP_SYS_NICE), any = false;
    int r = limits_adapt_oom_adjustments(tree, like, error);

    for (size_t i = 0; r == 0 && i < tree->count; i++) {
        bool lowered = false;

        if (tree->processes[i].state != 'Z')
            r = limits_lower(tree->processes[i].pid, like, favoured, &lowered, error);
        any |= lowered;
    }
    if (r == 0 && any)
        reporter_note(restore->common.options->reporter,
                      "Priorities of the snapshot's processes exceeded those of the target, and "
                      "were lowered");
    return r;
}
