/* SPDX-License-Identifier: Apache-2.0 */
/* Makes the files of a snapshot available in a local directory, for any kind of store. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "basic/text.h"
#include "format/layout.h"
#include "format/manifest.h"
#include "snapshot/snapshot.h"
#include "store/staging.h"
#include "store/store.h"
#include "store/version.h"

/* Belongs to a snapshot whose small files were copied to a local directory. */
struct local_copy {
    struct store_version *version; /* stays open to read the shards */
    struct staging staging;
};

static int local_copy_read_range(void *context, const char *path, uint64_t offset, void *buffer,
                                 size_t length, size_t *ret_length, struct error *error)
{
    struct store_version *version = ((const struct local_copy *)context)->version;

    return version->store->ops->read_range(version, path, offset, buffer, length, ret_length,
                                           error);
}

static void local_copy_free(void *context)
{
    struct local_copy *copy = context;

    staging_remove(&copy->staging);
    store_version_close(copy->version);
    free(copy);
}

/* Copies all files except the shards. The list of directories is sorted, so parents come first. */
static int copy_files(struct store_version *version, const struct manifest *manifest, int to,
                      struct error *error)
{
    for (size_t i = 0; i < manifest->directory_count; i++) {
        if (mkdirat(to, manifest->directories[i], 0700) < 0)
            return error_set(error, snapshot_write_code(errno), errno, "Can't copy '%s'",
                             manifest->directories[i]);
    }
    for (size_t i = 0; i < manifest->file_count; i++) {
        const struct manifest_file *file = &manifest->files[i];
        int r = file->shard ? 0 : version_copy_file(version, file->path, to, error);

        if (r < 0)
            return r;
    }
    return 0;
}

static int copy_version(struct store_version *version, int to, struct error *error)
{
    CLEANUP(free_manifest) struct manifest *manifest = NULL;
    int r = version_manifest(version, &manifest, error);

    if (r < 0)
        return r;
    r = copy_files(version, manifest, to, error);
    if (r < 0)
        return r;
    r = version_copy_file(version, SNAPSHOT_MANIFEST, to, error);
    if (r < 0)
        return r;
    return version_copy_file(version, SNAPSHOT_MANIFEST_SUM, to, error);
}

static int open_copy(struct store_version **version, const char *id, const char *number, int cache,
                     struct snapshot **ret_snapshot, struct error *error)
{
    struct staging staging = STAGING_INIT;
    struct snapshot *snapshot = NULL;
    struct local_copy *copy;
    int r = staging_make((*version)->store, cache, &staging, error);

    if (r < 0)
        return r;
    r = copy_version(*version, staging.directory, error);
    if (r == 0)
        r = snapshot_open_directory(steal_fd(&staging.directory), id, number, &snapshot, error);
    if (r < 0) {
        staging_remove(&staging);
        return r;
    }
    copy = allocate(sizeof *copy);
    *copy = (struct local_copy){.version = STEAL_PTR(*version), .staging = staging};
    snapshot_set_source(snapshot, &(struct snapshot_source){.read_range = local_copy_read_range,
                                                            .free = local_copy_free,
                                                            .context = copy});
    *ret_snapshot = snapshot;
    return 0;
}

int store_materialize(struct store *store, const char *reference, int cache,
                      struct snapshot **ret_snapshot, struct error *error)
{
    CLEANUP(free_ptr) char *id = NULL;
    CLEANUP(free_ptr) char *number = NULL;
    CLEANUP(close_version) struct store_version *version = NULL;
    int r = snapshot_reference_parse(reference, &id, &number, error);

    if (r < 0)
        return r;
    if (!number) {
        r = store_newest(store, id, &number, error);
        if (r < 0)
            return r;
    }
    r = store->ops->open(store, id, number, &version, error);
    if (r < 0)
        return r;
    if (version->directory < 0)
        return open_copy(&version, id, number, cache, ret_snapshot, error);
    return snapshot_open_directory(steal_fd(&version->directory), id, number, ret_snapshot, error);
}
