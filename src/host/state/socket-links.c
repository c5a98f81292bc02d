/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/socket-links.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/error-packet.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/copy/helper.h"
#include "host/state/enter.h"
#include "host/state/kinds.h"

/* Opens the directory of a name from the manifest, which is untrusted: symbolic links in it can't
 * lead out of `root`. */
static int open_socket_parent(int root, const char *path, const char **ret_name)
{
    const char *slash = strrchr(path, '/');
    CLEANUP(free_ptr) char *parent = NULL;

    if (path[0] != '/' || !slash[1])
        return -EINVAL;
    parent = text_format("%.*s/", (int)(slash - path), path);
    *ret_name = slash + 1;
    return file_open_in_root(root, parent, O_RDONLY | O_DIRECTORY, 0);
}

static int replace_socket_link(int from, const char *first, int to, const char *name)
{
    CLEANUP(free_ptr) char *temporary = file_temporary_name(".stasis-socket");
    CLEANUP(close_fd) int socket = openat(from, first, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    struct stat wanted, present;
    char object[32];

    /* Links the file that was checked, by its descriptor: other processes may write to its
     * directory. */
    if (socket < 0 || fstat(socket, &wanted) < 0)
        return -errno;
    (void)snprintf(object, sizeof object, "/proc/self/fd/%d", socket);
    if (!S_ISSOCK(wanted.st_mode))
        return -ENOTSOCK;
    if (fstatat(to, name, &present, AT_SYMLINK_NOFOLLOW) == 0 &&
        (!S_ISSOCK(present.st_mode) ||
         (present.st_dev == wanted.st_dev && present.st_ino == wanted.st_ino)))
        return 0;
    if (linkat(AT_FDCWD, object, to, temporary, AT_SYMLINK_FOLLOW) < 0)
        return -errno;
    /* rename(2) replaces the name in one step, so a client that connects meanwhile finds the old or
     * the new file. */
    if (renameat(to, temporary, to, name) < 0) {
        int r = -errno;

        (void)unlinkat(to, temporary, 0);
        return r;
    }
    return 0;
}

int socket_links_make(const json_t *names, int root, struct error *error)
{
    for (size_t i = 0; i < json_array_size(names); i++) {
        const json_t *entry = json_array_get(names, i), *also = json_object_get(entry, "also");
        CLEANUP(free_ptr) char *path = json_read_name(json_object_get(entry, "unix"));

        for (size_t k = 0; path && k < json_array_size(also); k++) {
            CLEANUP(free_ptr) char *other = json_read_name(json_array_get(also, k));
            const char *first = NULL, *name = NULL;
            CLEANUP(close_fd) int from = open_socket_parent(root, path, &first);
            CLEANUP(close_fd) int to = other ? open_socket_parent(root, other, &name) : -EINVAL;
            int r = from < 0 ? from : to < 0 ? to : replace_socket_link(from, first, to, name);

            if (r < 0)
                return error_set(error, "unix-socket-lost", r, "Can't link the socket %s to %s",
                                 path, other ? other : "(no name)");
        }
    }
    return 0;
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

static int link_sockets(const json_t *names, const struct state_target *target, struct error *error)
{
    const struct credentials *creator = target->creator;
    CLEANUP(close_fd) int root = open_root_of(target->inside);
    struct link_job job = {.names = names, .root = root, .creator = creator};

    if (root < 0)
        return error_set(error, "process-gone", errno, "Can't open the root directory");
    if (!has_links(names))
        return 0;
    return !creator || credentials_have(creator, CAP_DAC_OVERRIDE)
               ? socket_links_make(names, root, error)
               : link_in_child(&job, error);
}

static json_t *save_socket_names(const struct state_source *source)
{
    return json_incref(source->names);
}

const struct state_kind state_socket_names = {
    .name = "names", .save = save_socket_names, .restore = link_sockets};
