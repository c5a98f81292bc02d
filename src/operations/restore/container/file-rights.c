/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CRIU opens files for the restored processes as root. Malicious images could name a file that the
 * target's user can't read, such as a secret of the pod for another container. So a child process
 * with only the rights of that user tries to open all of them first. Root of a container can open
 * all its files.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/copy/helper.h"
#include "host/criu/images/images.h"
#include "host/workload/supervisor.h"
#include "operations/restore/container/authority.h"

struct file_trial {
    int root;
    const char *directory;          /* as in struct authority */
    bool has_supervisor;            /* the target is a user of the machine */
    const struct credentials *user; /* with ids of our user namespace */
    const struct criu_file *files;
    size_t count;
    /* whether the user owns a file: an owner could have opened it, whatever its mode is now */
    bool *owned;
    size_t *refused; /* index of the first refused file, shared with the child */
};

static bool may_open(int root, const struct criu_file *file)
{
    CLEANUP(close_fd) int fd = file_open_in_root(root, file->name, O_PATH, 0);
    struct stat st;

    /* Missing files come with the snapshot. */
    if (fd < 0)
        return fd != -EACCES && fd != -EAGAIN;
    /* Devices and pipes are left to the control groups and to their owners. */
    if (fstat(fd, &st) < 0 || !S_ISREG(st.st_mode))
        return true;
    if (file->written && faccessat(fd, "", W_OK, AT_EMPTY_PATH | AT_EACCESS) < 0 && errno == EACCES)
        return false;
    /* A program may be mapped if it may be executed. */
    return faccessat(fd, "", R_OK, AT_EMPTY_PATH | AT_EACCESS) == 0 || errno != EACCES ||
           faccessat(fd, "", X_OK, AT_EMPTY_PATH | AT_EACCESS) == 0;
}

/* Returns whether the user may use a unix socket, because CRIU binds and connects as root, too. */
static bool may_use_socket(int root, const char *name)
{
    CLEANUP(close_fd) int fd = file_open_in_root(root, name, O_PATH, 0);
    CLEANUP(free_ptr) char *parent = text_copy(name);
    char *slash = strrchr(parent, '/');

    /* Connecting needs write permission for the socket, binding for its directory. */
    if (fd == -ENOENT && slash) {
        slash[slash == parent] = 0;
        fd = file_open_in_root(root, parent, O_PATH, 0);
    }
    return fd == -ENOENT || (fd >= 0 && faccessat(fd, "", W_OK, AT_EMPTY_PATH | AT_EACCESS) == 0);
}

static bool is_owned(const struct file_trial *trial, const struct criu_file *file)
{
    CLEANUP(close_fd) int fd = file_open_in_root(trial->root, file->name, O_PATH, 0);
    struct stat st;

    return fd >= 0 && fstat(fd, &st) == 0 && st.st_uid == trial->user->users[0];
}

/* The supervisor covers the machine's directory, which may be closed to the user, with its own. */
static bool is_file_of_supervisor(const struct file_trial *trial, const char *name)
{
    return trial->has_supervisor && text_starts_with(name, SUPERVISOR_DIRECTORY "/") &&
           !strstr(name, "..");
}

static int try_files_as_user(void *context)
{
    const struct file_trial *trial = context;
    int r;

    /* As root, because the target's user may not even reach the files. */
    for (size_t i = 0; i < trial->count; i++)
        trial->owned[i] = is_owned(trial, &trial->files[i]);
    r = credentials_assume(trial->user);

    for (size_t i = 0; r == 0 && i < trial->count; i++) {
        const struct criu_file *file = &trial->files[i];

        if (!trial->owned[i] && !is_file_of_supervisor(trial, file->name) &&
            !text_equal(file->name, trial->directory) &&
            !(file->socket ? may_use_socket(trial->root, file->name)
                           : may_open(trial->root, file))) {
            *trial->refused = i;
            r = -EACCES;
        }
    }
    return r;
}

int authority_check_paths(const struct authority *authority, const struct credentials *user,
                          int images, struct error *error)
{
    struct file_trial trial = {.root = authority->root,
                               .directory = authority->directory,
                               .has_supervisor = authority->process < 0,
                               .user = user};
    CLEANUP(free_ptr) bool *owned = NULL;
    struct criu_file *files = NULL;
    int r;

    if (credentials_reach_all_files(user) || credentials_have(user, CAP_DAC_READ_SEARCH))
        return 0;
    r = criu_images_files(images, &files, &trial.count, error);
    if (r < 0)
        return r;
    trial.files = files;
    owned = allocate(trial.count + 1);
    trial.owned = owned;
    trial.refused = helper_memory(sizeof *trial.refused);
    r = trial.refused ? child_run(CHILD_DIES_WITH_PARENT, try_files_as_user, &trial) : -ENOMEM;
    if (r == -EACCES)
        r = error_set(
            error, "target-privileges", EACCES,
            "The snapshot's processes have %s open, but the target's user (%u) may not open it",
            files[*trial.refused].name, user->users[0]);
    else if (r < 0)
        r = error_set(error, "system", r, "Can't check files as the target's user");
    helper_memory_free(trial.refused, sizeof *trial.refused);
    criu_files_free(files, trial.count);
    return r;
}
