/* SPDX-License-Identifier: Apache-2.0 */
#include "data/snapshot/snapshot.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/installation.h"
#include "base/basic/mount.h"
#include "base/basic/text.h"
#include "data/blob/file.h"
#include "data/bulk/bulk.h"
#include "data/bulk/model-files.h"
#include "data/cache/entry.h"
#include "data/copy/helper.h"
#include "data/format/layout.h"
#include "data/format/manifest.h"
#include "data/snapshot/fetch.h"
#include "data/snapshot/restore-view.h"
#include "data/store/object-cached.h"
#include "data/store/staging.h"
#include "data/store/store.h"
#include "data/store/version.h"

enum { BUSY_VIEW_MSEC = 10000 };

struct snapshot {
    int directory;                /* of the version, with its lease; or the copy in `staging` */
    struct store_version *remote; /* the lease of a remote store; else NULL */
    struct staging staging;
    struct restore_view view; /* without one, files are read from `directory` */
    struct blobs *blobs;
    struct blobs *view_blobs; /* NULL: there is no view, or it lacks the shards */
    struct blobs *copies;     /* the files in `staging`; or NULL */
    struct helper *images;    /* copies large ones there; or NULL */
    bool copies_shards;
    char *path;
    char *id;
    char *version;
    struct manifest *manifest;
    struct model_files *models; /* NULL: not open */
};

/* Takes ownership of `fd`. */
static int open_local(struct snapshot *snapshot, int fd, struct error *error)
{
    snapshot->directory = fd;
    snapshot->blobs = blobs_of_directory(fd);
    snapshot->path = fd_path(fd);
    if (!snapshot->path)
        snapshot->path = text_format("/proc/self/fd/%d", fd);
    return error_wrap(error, manifest_load(snapshot->blobs, &snapshot->manifest, error), "%s",
                      snapshot->path);
}

static uint64_t read_byte_count(const json_t *object, const char *key)
{
    const json_int_t bytes = json_integer_value(json_object_get(object, key));

    return bytes > 0 ? (uint64_t)bytes : 0;
}

/* Zeros take no memory, but the manifest does not say whose they are. */
uint64_t snapshot_restored_memory(const struct snapshot *snapshot)
{
    const struct manifest *manifest = snapshot->manifest;
    const json_t *bulk = json_object_get(manifest->json, "bulk");
    const json_t *kinds = json_object_get(bulk, "memory");
    const uint64_t host = read_byte_count(kinds, extent_kind_name(EXTENT_PROCESS)) +
                          read_byte_count(kinds, extent_kind_name(EXTENT_SHARED)) +
                          read_byte_count(kinds, extent_kind_name(EXTENT_FORKED));
    const uint64_t all = host + read_byte_count(kinds, extent_kind_name(EXTENT_DEVICE));
    uint64_t bytes = MIN(host, all - MIN(all, read_byte_count(bulk, "zero")));

    for (size_t i = 0; i < manifest->file_count; i++)
        bytes += text_starts_with(manifest->files[i].path, "criu/") ? manifest->files[i].bytes : 0;
    return bytes;
}

void snapshot_leave_memory(struct snapshot *snapshot)
{
    blobs_leave_memory(snapshot->blobs, snapshot_restored_memory(snapshot));
    cache_limit_temporary(snapshot->blobs->cache, blobs_affordable_memory(snapshot->blobs));
}

/* Takes ownership of `version`. */
static int open_remote(struct snapshot *snapshot, struct store_version *version,
                       enum snapshot_purpose purpose, struct error *error)
{
    static const enum blobs_purpose purposes[] = {[SNAPSHOT_VERIFY] = BLOBS_VERIFY,
                                                  [SNAPSHOT_PREFETCH] = BLOBS_PREFETCH,
                                                  [SNAPSHOT_RESTORE] = BLOBS_RESTORE};
    int r = 0;

    snapshot->remote = version;
    snapshot->blobs = version->store->ops->blobs(version);
    snapshot->path = version_location(version->store, snapshot->id, snapshot->version);
    if (purpose != SNAPSHOT_DESCRIBE)
        r = blobs_prepare(snapshot->blobs, purposes[purpose], error);
    if (r == 0)
        r = manifest_load(snapshot->blobs, &snapshot->manifest, error);
    return error_wrap(error, r, "%s", snapshot->path);
}

int snapshot_open(struct store *store, const char *reference, enum snapshot_purpose purpose,
                  struct snapshot **ret_snapshot, struct error *error)
{
    CLEANUP(free_snapshot) struct snapshot *snapshot = allocate(sizeof *snapshot);
    CLEANUP(close_version) struct store_version *version = NULL;
    int r;

    *snapshot =
        (struct snapshot){.directory = -1, .staging = STAGING_INIT, .view = RESTORE_VIEW_INIT};
    /* A snapshot may have been moved, so its name in the store overrides the manifest's. */
    r = snapshot_reference_parse(reference, &snapshot->id, &snapshot->version, error);
    if (r == 0 && !snapshot->version)
        r = store_newest(store, snapshot->id, &snapshot->version, error);
    if (r == 0)
        r = store->ops->lease(store, snapshot->id, snapshot->version, &version, error);
    if (r != 0)
        return r;
    r = version->directory < 0 ? open_remote(snapshot, STEAL_PTR(version), purpose, error)
                               : open_local(snapshot, steal_fd(&version->directory), error);
    if (r < 0)
        return r;
    *ret_snapshot = STEAL_PTR(snapshot);
    return 0;
}

int snapshot_copy_files(struct snapshot *snapshot, bool shards, struct error *error)
{
    int r;

    snapshot->copies_shards = shards;
    if (!snapshot->remote)
        return 0;
    r = staging_make(snapshot->remote->store, &snapshot->staging, error);
    if (r < 0)
        return r;
    snapshot->directory = steal_fd(&snapshot->staging.directory);
    snapshot->copies = blobs_of_directory(snapshot->directory);
    r = snapshot_fetch(snapshot->blobs, snapshot->manifest, shards, snapshot->directory,
                       &snapshot->images, error);
    return error_wrap(error, r, "%s", snapshot->path);
}

bool snapshot_lacks_images(const struct snapshot *snapshot)
{
    return snapshot->images != NULL;
}

int snapshot_await_images(struct snapshot *snapshot, const struct progress *progress,
                          struct error *error)
{
    int r = snapshot->images ? helper_finish(snapshot->images, progress, error) : 0;

    helper_free(STEAL_PTR(snapshot->images));
    return r < 0 ? error_wrap(error, r, "%s", snapshot->path) : 0;
}

struct cache *snapshot_store_cache(const struct snapshot *snapshot)
{
    return snapshot->remote ? store_cache(snapshot->remote->store) : NULL;
}

struct sha256_hex snapshot_cache_document(const struct snapshot *snapshot)
{
    struct sha256 digest;

    if (!snapshot_stored_objects(snapshot))
        return (struct sha256_hex){""};
    digest = version_cache_document(snapshot->remote, snapshot->id, snapshot->version);
    return sha256_to_hex(&digest);
}

const char *snapshot_path(const struct snapshot *snapshot)
{
    return snapshot->path;
}

int snapshot_directory(const struct snapshot *snapshot)
{
    return snapshot->view.root >= 0 ? snapshot->view.root : snapshot->directory;
}

int snapshot_stored(const struct snapshot *snapshot)
{
    return snapshot->directory;
}

struct blobs *snapshot_blobs(const struct snapshot *snapshot)
{
    return snapshot->view_blobs ? snapshot->view_blobs : snapshot->blobs;
}

int snapshot_open_lock(const struct snapshot *snapshot)
{
    CLEANUP(free_ptr)
    char *path =
        text_format("%s/%s@%s.lock", installation_run_directory(), snapshot->id, snapshot->version);
    int r;

    if (!snapshot->remote)
        return file_open_beneath(snapshot->directory, "criu", O_RDONLY | O_DIRECTORY, 0);
    /* Each process has its own copy of a remote snapshot. */
    r = directory_create_all(installation_run_directory(), 0700);
    if (r < 0)
        return r;
    r = open(path, O_RDONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    return r < 0 ? -errno : r;
}

int snapshot_create_view(struct snapshot *snapshot, struct error *error)
{
    int r = restore_view_create(snapshot->directory, snapshot->manifest, !snapshot->remote,
                                &snapshot->view, error);

    if (r == 0 && (!snapshot->remote || snapshot->copies_shards))
        snapshot->view_blobs = blobs_of_directory(snapshot->view.root);
    return r;
}

int snapshot_check_view(struct snapshot *snapshot, struct error *error)
{
    return restore_view_check(&snapshot->view, error);
}

/* The kernel refuses this while anybody writes through one of the mounts. The helpers that verify
 * the files and read them ahead do so for a moment, when they update the time of the last access.
 */
int snapshot_protect_view(const struct snapshot *snapshot, int users)
{
    for (unsigned waited_msec = 0;; waited_msec++) {
        const int r =
            mount_add_attributes(snapshot->view.root, MOUNT_ATTR_RDONLY, users, AT_RECURSIVE);

        if (r != -EBUSY || waited_msec == BUSY_VIEW_MSEC)
            return r;
        clock_sleep_msec(1);
    }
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

const struct snapshot_objects *snapshot_stored_objects(const struct snapshot *snapshot)
{
    return snapshot->remote ? snapshot->remote->objects : NULL;
}

struct snapshot_protection snapshot_protection_of(const struct snapshot *snapshot)
{
    const struct store_version *version = snapshot->remote;

    if (!version || !version->artifact)
        return (struct snapshot_protection){0};
    return (struct snapshot_protection){.is_signed = version->artifact->signature != NULL,
                                        .signer = version->signer,
                                        .wrapper = version->wrapper};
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

void snapshot_set_models(struct snapshot *snapshot, struct model_files *models)
{
    snapshot->models = models;
}

int snapshot_open_bulk(const struct snapshot *snapshot, struct bulk **ret_bulk, struct error *error)
{
    struct blobs *blobs = snapshot_blobs(snapshot);
    int r = bulk_open(blobs, snapshot->copies ? snapshot->copies : blobs, snapshot->manifest,
                      ret_bulk, error);

    if (r == 0)
        (*ret_bulk)->models = snapshot->models;
    return r;
}

void snapshot_free(struct snapshot *snapshot)
{
    if (!snapshot)
        return;
    helper_free(snapshot->images);
    model_files_free(snapshot->models);
    blobs_free(snapshot->copies);
    blobs_free(snapshot->view_blobs);
    blobs_free(snapshot->blobs);
    restore_view_done(&snapshot->view);
    close_fd(&snapshot->directory);
    staging_remove(&snapshot->staging);
    close_version(&snapshot->remote);
    manifest_free(snapshot->manifest);
    free(snapshot->path);
    free(snapshot->id);
    free(snapshot->version);
    free(snapshot);
}
