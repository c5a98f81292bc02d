/* SPDX-License-Identifier: Apache-2.0 */
#include "snapshot/snapshot.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>

#include "basic/file.h"
#include "basic/mount.h"
#include "basic/text.h"
#include "format/layout.h"
#include "format/manifest.h"
#include "snapshot/restore-view.h"

struct snapshot {
    int directory;
    int view; /* private view for a restore; -1: files are read from `directory` */
    char *path;
    char *id;
    char *version;
    struct manifest *manifest;
    struct snapshot_source source; /* all NULL: the shards are in `directory` */
};

static int report_unreadable(const char *name, int number, struct error *error)
{
    /* These mean that the file is missing, too large or not a regular file. Others are errors of
     * the disk or of permissions, which do not prove that the snapshot is damaged. */
    bool damaged = number == -ENOENT || number == -EFBIG || number == -ELOOP || number == -EINVAL ||
                   number == -EXDEV || number == -ENOTDIR;

    return error_set(error, damaged ? "snapshot-damaged" : "snapshot-read", number,
                     "Can't read '%s'", name);
}

static int read_manifest(struct snapshot *snapshot, struct error *error)
{
    CLEANUP(free_ptr) char *data = NULL;
    CLEANUP(free_ptr) char *sum = NULL;
    size_t length = 0, sum_length = 0;
    int r;

    r = file_read_regular(snapshot->directory, SNAPSHOT_MANIFEST, MANIFEST_BYTES_MAXIMUM, &data,
                          &length);
    if (r < 0)
        return report_unreadable(SNAPSHOT_MANIFEST, r, error);
    r = file_read_regular(snapshot->directory, SNAPSHOT_MANIFEST_SUM, 4096, &sum, &sum_length);
    if (r < 0)
        return report_unreadable(SNAPSHOT_MANIFEST_SUM, r, error);
    return manifest_check(data, length, sum, sum_length, &snapshot->manifest, error);
}

int snapshot_open_directory(int fd, const char *id, const char *version,
                            struct snapshot **ret_snapshot, struct error *error)
{
    struct snapshot *snapshot = allocate(sizeof *snapshot);
    int r;

    snapshot->directory = fd;
    snapshot->view = -1;
    snapshot->path = fd_path(fd);
    if (!snapshot->path)
        snapshot->path = text_format("/proc/self/fd/%d", fd);
    r = read_manifest(snapshot, error);
    if (r < 0) {
        (void)error_wrap(error, r, "%s", snapshot->path);
        snapshot_free(snapshot);
        return r;
    }
    /* A snapshot may have been moved or copied, so its name in the store overrides the
     * manifest's. */
    snapshot->id = text_copy(id ? id : snapshot->manifest->id);
    snapshot->version = text_copy(version ? version : snapshot->manifest->version);
    *ret_snapshot = snapshot;
    return 0;
}

int snapshot_open_path(const char *path, struct snapshot **ret_snapshot, struct error *error)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (fd < 0)
        return error_set(error, errno == ENOENT ? "snapshot-missing" : "snapshot-read", errno,
                         "Can't open '%s'", path);
    /* The lock keeps the snapshot from being deleted. Not all file systems have locks, so it is
     * optional. */
    (void)snapshot_lock(fd, LOCK_SH | LOCK_NB);
    return snapshot_open_directory(fd, NULL, NULL, ret_snapshot, error);
}

const char *snapshot_path(const struct snapshot *snapshot)
{
    return snapshot->path;
}

int snapshot_directory(const struct snapshot *snapshot)
{
    return snapshot->view >= 0 ? snapshot->view : snapshot->directory;
}

int snapshot_stored(const struct snapshot *snapshot)
{
    return snapshot->directory;
}

int snapshot_create_view(struct snapshot *snapshot, struct error *error)
{
    int view = restore_view_create(snapshot->directory, snapshot->manifest, error);

    if (view < 0)
        return view;
    snapshot->view = view;
    return 0;
}

int snapshot_protect_view(const struct snapshot *snapshot, int users)
{
    return mount_add_attributes(snapshot->view, MOUNT_ATTR_RDONLY, users, AT_RECURSIVE);
}

const char *snapshot_id(const struct snapshot *snapshot)
{
    return snapshot->id;
}

const char *snapshot_version(const struct snapshot *snapshot)
{
    return snapshot->version;
}

const char *snapshot_created(const struct snapshot *snapshot)
{
    return snapshot->manifest->created;
}

uint64_t snapshot_bytes(const struct snapshot *snapshot)
{
    return snapshot->manifest->bytes;
}

const json_t *snapshot_manifest(const struct snapshot *snapshot)
{
    return snapshot->manifest->json;
}

const struct manifest *snapshot_contents(const struct snapshot *snapshot)
{
    return snapshot->manifest;
}

int snapshot_open_file(const struct snapshot *snapshot, const char *path)
{
    CLEANUP(close_fd) int fd = -1;
    struct stat st;

    /* A file that the manifest does not list is never verified. */
    if (!manifest_find(snapshot->manifest, path))
        return -ENOENT;
    /* Other users may have put a FIFO or a terminal there. Opening it must not block or have
     * effects. */
    fd = file_open_beneath(snapshot_directory(snapshot), path, O_RDONLY | O_NOCTTY | O_NONBLOCK, 0);
    if (fd < 0)
        return fd;
    if (fstat(fd, &st) < 0)
        return -errno;
    return S_ISREG(st.st_mode) ? steal_fd(&fd) : -EINVAL;
}

void snapshot_set_source(struct snapshot *snapshot, const struct snapshot_source *source)
{
    assert(!snapshot->source.free && source->read_range && source->free);
    snapshot->source = *source;
}

const struct snapshot_source *snapshot_source(const struct snapshot *snapshot)
{
    return snapshot->source.read_range ? &snapshot->source : NULL;
}

void snapshot_free(struct snapshot *snapshot)
{
    if (!snapshot)
        return;
    close_fd(&snapshot->view);
    close_fd(&snapshot->directory);
    if (snapshot->source.free)
        snapshot->source.free(snapshot->source.context);
    manifest_free(snapshot->manifest);
    free(snapshot->path);
    free(snapshot->id);
    free(snapshot->version);
    free(snapshot);
}
