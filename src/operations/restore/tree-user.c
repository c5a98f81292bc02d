/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a copy within the rights of the user that its command is started as, whatever the snapshot
 * says. The checks are those of a restore into a container (container/authority.h). In place of the
 * container's first process stands the process that a cold start would create.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/io-uring.h"
#include "base/proc/namespaces.h"
#include "host/criu/images/check-files.h"
#include "host/criu/images/check-namespaces.h"
#include "operations/hooks/record.h"
#include "operations/restore/container/limits.h"
#include "operations/restore/tree.h"

/* The manifest may lie about it. So this finds mistakes, and the rights don't depend on it. */
static int check_saved_command(const struct tree_restore *restore, struct error *error)
{
    const json_t *saved = restore->common.saved->command;
    json_auto_t *command = workload_command_json(restore->request->instead_of->command);
    json_auto_t *without_secrets = hooks_record_command(command);

    if (restore->mode == WORKLOAD_OWN_PIDS &&
        (json_equal(saved, command) || json_equal(saved, without_secrets)))
        return 0;
    return error_set(error, "target-template", 0, "Snapshot %s was taken of another command",
                     restore->common.reference);
}

static struct filter_list copy_io_uring_filter(void)
{
    struct filter *filter = allocate(sizeof *filter);

    filter->length = (size_t)io_uring_filter.len * FILTER_INSTRUCTION_BYTES;
    filter->code = memcpy(allocate(filter->length), io_uring_filter.filter, filter->length);
    return (struct filter_list){filter, 1};
}

static int read_authority_of_user(struct tree_restore *restore, struct error *error)
{
    const struct workload_request *start = restore->request->instead_of;
    struct authority *authority = &restore->authority;
    CLEANUP(credentials_done) struct credentials own = CREDENTIALS_INIT;
    CLEANUP(impersonation_end) struct impersonation impersonation = IMPERSONATION_INIT;
    int r = credentials_read(getpid(), &own, error);

    if (r < 0)
        return r;
    authority->root = restore->machine;
    authority->owner = restore->request->owner;
    authority->credentials = credentials_copy(&start->user->credentials);
    authority->credentials.no_new_privileges = own.no_new_privileges;
    /* CRIU can't give a copy a larger one than it has. */
    authority->credentials.capabilities[CAPABILITIES_BOUNDING] = UINT64_MAX;
    if (!start->allow_io_uring)
        authority->filters = copy_io_uring_filter();
    restore->common.creator = &authority->credentials;
    /* A cold start keeps the directory of its caller, such as /root. */
    restore->working_directory = realpath(start->directory ? start->directory : ".", NULL);
    r = restore_act_as_creator(&restore->common, &impersonation, error);
    if (r == 0 && restore->working_directory &&
        faccessat(AT_FDCWD, restore->working_directory, R_OK | X_OK, AT_EACCESS) < 0)
        authority->directory = restore->working_directory;
    return r;
}

static int check_saved_threads(const struct tree_restore *restore, struct error *error)
{
    CLEANUP(criu_threads_done) struct criu_threads all = CRIU_THREADS_INIT;
    const int images = restore->common.images;
    int r = criu_threads_read(images, &all, error);

    if (r == 0)
        r = authority_check_threads(&restore->authority, images, &all, error);
    if (r == 0)
        r = criu_images_check_namespaces(images, restore->request->instead_of->own_ipc, error);
    return r < 0 ? r : criu_images_check_removed(images, error);
}

int tree_restore_check_start(struct tree_restore *restore, struct error *error)
{
    const struct workload_request *start = restore->request->instead_of;
    int r = start ? check_saved_command(restore, error) : 0;

    if (r < 0 || !start || !start->user || start->user->credentials.users[0] == 0)
        return r;
    r = read_authority_of_user(restore, error);
    return r < 0 ? r : check_saved_threads(restore, error);
}

/* Whether this thread could have created `path`, or the first missing directory above it. */
static bool could_have_created(int root, const char *path, uid_t user)
{
    CLEANUP(free_ptr) char *above = text_copy(path);
    CLEANUP(close_fd) int fd = file_open_in_root(root, above, O_PATH | O_NOFOLLOW, 0);
    struct stat st;

    if (fd >= 0)
        return fstat(fd, &st) == 0 && st.st_uid == user;
    for (char *slash; fd == -ENOENT && (slash = strrchr(above, '/'));) {
        *slash = 0;
        fd = file_open_in_root(root, *above ? above : "/", O_PATH, 0);
    }
    return fd >= 0 && faccessat(fd, "", W_OK, AT_EMPTY_PATH | AT_EACCESS) == 0;
}

/* A private view would hide these paths, also from setuid programs that the copy starts. */
int tree_restore_check_own_paths(const struct tree_restore *restore, struct error *error)
{
    CLEANUP(impersonation_end) struct impersonation impersonation = IMPERSONATION_INIT;
    const struct credentials *user = restore->common.creator;
    int r = restore_act_as_creator(&restore->common, &impersonation, error);

    for (size_t i = 0; r == 0 && user && i < json_array_size(restore->own.paths); i++) {
        const char *path = json_string_value(json_array_get(restore->own.paths, i));

        if (!could_have_created(restore->machine, path, user->users[0]))
            r = error_set(error, "target-privileges", 0,
                          "The snapshot has the temporary file %s, but user %u could not have "
                          "created it",
                          path, user->users[0]);
    }
    return r;
}

int tree_restore_confine_images(struct tree_restore *restore, struct error *error)
{
    CLEANUP(criu_threads_done) struct criu_threads all = CRIU_THREADS_INIT;
    const struct authority *authority = &restore->authority;
    const int images = restore->common.images;
    int r;

    if (!restore->common.creator)
        return 0;
    r = criu_threads_read(images, &all, error);
    /* A filter that the user could not have installed might mislead a setuid program. */
    if (r == 0)
        r = criu_filters_extend(&all, &authority->filters, false, images, error);
    /* Paths in the images could make CRIU create files among them. */
    if (r == 0 && (r = snapshot_protect_view(restore->common.snapshot, -1)) < 0)
        return error_set(error, "system", r, "Can't make the images read-only");
    if (r == 0)
        r = authority_check_files(authority, images, &all, error);
    if (r == 0)
        r = authority_check_paths(authority, &authority->credentials, images, error);
    if (r == 0)
        restore->rights =
            authority_describe(authority, &all, restore->request->instead_of->own_ipc);
    return r;
}

static int confine_restored_process(const struct tree_restore *restore, pid_t pid,
                                    struct error *error)
{
    CLEANUP(close_fd) int process = -1;
    int r = process_open(pid, &process, error);

    if (r == 0)
        r = authority_check_process(&restore->authority, process, pid, error);
    return r < 0 ? r : limits_lower(pid, getpid(), false, &(bool){false}, error);
}

/* Not only the descendants of the copy's first process, because images can also describe orphans.
 * The supervisor is the first process of this tree. */
int tree_restore_check_processes(const struct tree_restore *restore, struct error *error)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    pid_t criu = 0;
    int r;

    if (!restore->common.creator)
        return 0;
    r = namespace_pid_to_outer(restore->supervisor.pid, restore->criu, &criu, error);
    if (r == 0)
        r = restore_read_tree(&restore->common, &tree, error);
    for (size_t i = 1; r == 0 && i < tree.count; i++) {
        if (tree.processes[i].state != 'Z' && tree.processes[i].pid != criu)
            r = confine_restored_process(restore, tree.processes[i].pid, error);
    }
    if (r == 0)
        r = limits_adapt_oom_adjustments(&tree, getpid(), error);
    /* CRIU would let them run even if the restore fails. They end with their pid namespace. */
    if (r < 0)
        (void)kill(restore->supervisor.pid, SIGKILL);
    return r;
}
