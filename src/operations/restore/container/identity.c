/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A restored copy needs to know who it is now, because its memory has the values of the source.
 * Files in RESTORED_IDENTITY_PATH, which only restored processes see, have the target's environment
 * (new secrets and settings), host name and addresses, and a random number that no other copy has
 * (docs/containers.md).
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/mount.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/mount.h"
#include "host/container/query-inside.h"
#include "host/container/restored.h"
#include "host/files/ids.h"
#include "operations/restore/container/target.h"

static json_t *describe_identity(const struct container_restore *restore)
{
    CLEANUP(free_ptr) char *host = NULL;
    const char *snapshot = restore->common.reference;
    uint64_t random[2] = {0};
    char generation[33], now[32];
    time_t seconds = time(NULL);
    struct tm parts;

    if (getrandom(random, sizeof random, 0) != (ssize_t)sizeof random)
        return NULL;
    (void)snprintf(generation, sizeof generation, "%016" PRIx64 "%016" PRIx64, random[0],
                   random[1]);
    (void)strftime(now, sizeof now, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&seconds, &parts));
    (void)container_query_host_name(restore->target.process, &host, NULL);
    return json_build("{si ss ss ss ss* sO}", "format", 1, "generation", generation, "snapshot",
                      snapshot, "restored", now, "host_name", host, "addresses",
                      restore->target.addresses);
}

/* Writes a file that the owner of the target's first process can read, and no other user: the
 * environment may contain secrets. */
static int write_identity_file(int directory, const char *name, const char *data, size_t length,
                               const struct stat *owner)
{
    CLEANUP(close_fd)
    int fd = openat(directory, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0440);
    int r = fd < 0 ? -errno : file_write_all(fd, data, length);

    if (r == 0 && fchown(fd, owner->st_uid, owner->st_gid) < 0)
        r = -errno;
    return r;
}

static int write_identity_files(const struct container_restore *restore, int directory)
{
    CLEANUP(free_ptr) char *environment = NULL, *text = NULL;
    size_t length = 0;
    struct stat owner;
    json_t *identity;
    int r =
        file_read(restore->target.process, "environ", ENVIRONMENT_MAXIMUM, &environment, &length);

    if (r == 0 && fstat(restore->target.process, &owner) < 0)
        r = -errno;
    if (r < 0)
        return r;
    identity = describe_identity(restore);
    text = identity ? json_dumps(identity, JSON_INDENT(2)) : NULL;
    json_decref(identity);
    r = text ? write_identity_file(directory, "identity.json", text, strlen(text), &owner)
             : -ENOMEM;
    return r < 0 ? r : write_identity_file(directory, "environment", environment, length, &owner);
}

/* Creates a small tmpfs with the files, and then makes it read-only. */
static int make_identity_mount(const struct container_restore *restore)
{
    const unsigned attributes = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC;
    CLEANUP(free_ptr) char *label = target_mount_label(&restore->target.mounts, NULL);
    CLEANUP(close_fd)
    int mount =
        mount_make_labeled_tmpfs(RESTORED_IDENTITY_SOURCE, "16m", "0755", label, attributes);
    CLEANUP(close_fd) int directory = -1;
    int r;

    if (mount < 0)
        return mount;
    directory = openat(mount, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0)
        return -errno;
    r = write_identity_files(restore, directory);
    if (r == 0)
        r = mount_add_attributes(mount, MOUNT_ATTR_RDONLY, -1, 0);
    return r < 0 ? r : steal_fd(&mount);
}

static int make_directory_as_target_root(const struct container_view *target, int parent,
                                         const char *name)
{
    uint32_t user = 0, group = 0;
    int r;

    if (target->own_user_ids && (!id_to_outside(&target->ids.users, 0, &user) ||
                                 !id_to_outside(&target->ids.groups, 0, &group)))
        return -EOVERFLOW;
    /* A file system that belongs to a user namespace only accepts files of its own users. */
    (void)setfsgid(group);
    (void)setfsuid(user);
    r = mkdirat(parent, name, 0755) < 0 && errno != EEXIST ? -errno : 0;
    (void)setfsuid(0);
    (void)setfsgid(0);
    return r;
}

static int make_identity_mount_point(const struct container_restore *restore)
{
    CLEANUP(close_fd) int devices = container_open_directory(&restore->target, "/dev");

    /* The target's /dev is always a tmpfs of its own, so this doesn't change its image. */
    return devices < 0
               ? devices
               : make_directory_as_target_root(&restore->target, devices, RESTORED_IDENTITY_NAME);
}

int target_make_identity(const struct container_restore *restore, struct target_mounts *mounts,
                         struct error *error)
{
    int mount = make_identity_mount_point(restore);

    if (mount == 0)
        mount = make_identity_mount(restore);
    if (mount < 0)
        return error_set(error, "identity", mount, "Can't create " RESTORED_IDENTITY_PATH);
    mounts->list[mounts->count++] =
        (struct target_mount){.fd = mount, .point = RESTORED_IDENTITY_PATH};
    return 0;
}
