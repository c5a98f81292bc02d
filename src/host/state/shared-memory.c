/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/shared-memory.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/name-list.h"
#include "host/files/rootfs.h"

/* Older versions expect an index in this directory, so they fail instead of omitting the files. */
#define ARCHIVE SHARED_MEMORY_DIRECTORY "/tree.tar"

static bool is_unused_directory(int directory)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    struct stat st;

    return name_list_read(directory, &list) == 0 && list.count == 0 &&
           flistxattr(directory, NULL, 0) <= 0 && fstat(directory, &st) == 0 &&
           st.st_mode == (S_IFDIR | 01777) && st.st_uid == 0 && st.st_gid == 0;
}

int shared_memory_save(int from, int snapshot, struct large_files *large, struct error *error)
{
    const struct tree_source source = {.directory = from, .large = large};
    CLEANUP(close_fd) int archive = -1;
    int r;

    if (is_unused_directory(from))
        return 0;
    if (mkdirat(snapshot, SHARED_MEMORY_DIRECTORY, 0700) == 0)
        archive = openat(snapshot, ARCHIVE, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (archive < 0)
        return error_set(error, copy_write_code(errno, "shm-save"), errno, "Can't create " ARCHIVE);
    r = tree_save(&source, archive, NULL, error);
    if (r == 0)
        r = large_files_save(large, error);
    return r < 0 ? error_wrap(error, r, "Can't save /dev/shm") : 0;
}

bool shared_memory_is_saved(const struct snapshot *snapshot)
{
    return faccessat(snapshot_directory(snapshot), SHARED_MEMORY_DIRECTORY, F_OK, 0) == 0 ||
           errno != ENOENT;
}

int shared_memory_load(const struct snapshot *snapshot, int mount, struct error *error)
{
    CLEANUP(close_fd) int to = file_open_beneath(mount, ".", O_RDONLY | O_DIRECTORY, 0);
    CLEANUP(close_fd) int saved = snapshot_open_file(snapshot, ARCHIVE);
    CLEANUP(free_bulk) struct bulk *bulk = NULL;
    bool has_index = saved == -ENOENT;
    int r;

    if (has_index)
        saved = file_open_beneath(snapshot_directory(snapshot), SHARED_MEMORY_DIRECTORY,
                                  O_RDONLY | O_DIRECTORY, 0);
    if (saved < 0 || to < 0)
        return error_set(error, "shm-load", saved < 0 ? saved : to, "Can't restore /dev/shm");
    if (has_index)
        return shared_memory_load_index(saved, to, error);
    r = snapshot_open_bulk(snapshot, &bulk, error);
    /* Device nodes are harmless, because the mount has the option nodev. */
    if (r == 0)
        r = tree_apply(saved, to, &(struct rootfs_apply_options){.devices = true, .bulk = bulk},
                       NULL, error);
    return r < 0 ? error_wrap(error, r, "Can't restore /dev/shm") : 0;
}
