/* SPDX-License-Identifier: Apache-2.0 */
#include "group/member-file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#include "basic/cleanup.h"
#include "basic/file.h"
#include "basic/text.h"

#define GROUPS_DIRECTORY ".groups"

enum { FILE_MAXIMUM = 4 << 20, ATTEMPTS = 20 };

/* Descriptors, or negative errnos. */
struct group_path {
    int store, groups, group;
};

static void group_path_done(struct group_path *path)
{
    close_fd(&path->store);
    close_fd(&path->groups);
    close_fd(&path->group);
}

/* Pods may write to the store, so no symbolic link is followed. */
static int open_path_step(int parent, const char *name, bool create)
{
    if (parent < 0)
        return parent;
    if (create && mkdirat(parent, name, 0700) < 0 && errno != EEXIST)
        return -errno;
    return file_open_beneath(parent, name, O_RDONLY | O_DIRECTORY, 0);
}

static struct group_path group_path_open(const struct group_directory *directory, bool create)
{
    struct group_path path = {.store = open(directory->store, O_RDONLY | O_DIRECTORY | O_CLOEXEC)};

    path.groups = open_path_step(path.store < 0 ? -errno : path.store, GROUPS_DIRECTORY, create);
    path.group = open_path_step(path.groups, directory->name, create);
    return path;
}

/* Not file_write_atomic(): a frozen workload would wait for fsync(2) on a busy disk. */
static int replace_member_file(const struct group_directory *directory, unsigned rank,
                               const char *text)
{
    CLEANUP(group_path_done) struct group_path path = group_path_open(directory, true);
    CLEANUP(free_ptr) char *name = text_format("%u", rank), *temporary = file_temporary_name(name);
    int fd, r;

    if (path.group < 0)
        return path.group;
    fd = file_open_beneath(path.group, temporary, O_WRONLY | O_CREAT | O_EXCL, 0600);
    if (fd < 0)
        return fd;
    r = file_write_all(fd, text, strlen(text));
    /* NFS may report a failed write only when the file is closed. */
    if (close(fd) < 0 && r == 0)
        r = -errno;
    if (r == 0 && renameat(path.group, temporary, path.group, name) < 0)
        r = -errno;
    if (r < 0)
        (void)unlinkat(path.group, temporary, 0);
    return r;
}

int member_file_write(const struct group_directory *directory, unsigned rank, const json_t *state)
{
    CLEANUP(free_ptr) char *text = json_dumps(state, JSON_COMPACT);
    int r = -ENOENT;

    if (!text || strlen(text) > FILE_MAXIMUM)
        return -EFBIG;
    /* Another process may remove the directories while they are empty. */
    for (int i = 0; (r == -ENOENT || r == -ESTALE) && i < ATTEMPTS; i++)
        r = replace_member_file(directory, rank, text);
    return r;
}

json_t *member_file_read(const struct group_directory *directory, unsigned rank)
{
    CLEANUP(free_ptr) char *name = text_format("%u", rank), *text = NULL;
    int r = -ESTALE; /* NFS: the file was replaced while it was open */

    for (int i = 0; r == -ESTALE && i < ATTEMPTS; i++) {
        CLEANUP(group_path_done) struct group_path path = group_path_open(directory, false);

        r = path.group < 0 ? path.group
                           : file_read_regular(path.group, name, FILE_MAXIMUM, &text, NULL);
    }
    return r < 0 ? NULL : json_loads(text, 0, NULL);
}

void member_file_remove(const struct group_directory *directory, unsigned rank, const json_t *token)
{
    CLEANUP(group_path_done) struct group_path path = group_path_open(directory, false);
    CLEANUP(free_ptr) char *name = text_format("%u", rank);
    json_auto_t *state = member_file_read(directory, rank);

    if (path.group < 0)
        return;
    /* A member of a newer session may have replaced the file. */
    if (json_equal(json_object_get(state, "token"), token))
        (void)unlinkat(path.group, name, 0);
    if (unlinkat(path.groups, directory->name, AT_REMOVEDIR) == 0)
        (void)unlinkat(path.store, GROUPS_DIRECTORY, AT_REMOVEDIR);
}
