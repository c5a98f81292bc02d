/* SPDX-License-Identifier: Apache-2.0 */
#include "data/snapshot/copy-version.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"
#include "data/blob/blob.h"
#include "data/format/chunks.h"
#include "data/format/layout.h"
#include "data/format/manifest.h"
#include "data/pack/write/packer.h"
#include "data/remote/relay.h"
#include "data/snapshot/embedding.h"
#include "data/snapshot/verify.h"
#include "data/store/directory-partial.h"
#include "data/store/staging.h"
#include "data/store/store.h"
#include "data/store/version.h"

int original_open(struct store *store, const char *id, const char *version,
                  struct original *original, struct error *error)
{
    int r = store->ops->lease(store, id, version, &original->lease, error);

    if (r < 0)
        return r;
    original->id = id;
    original->version = version;
    original->blobs = store->ops->blobs(original->lease);
    return manifest_load_text(original->blobs, &original->manifest, &original->text, error);
}

void original_done(struct original *original)
{
    embedding_free(original->embedding);
    version_outline_done(&original->outline);
    free(original->text);
    manifest_free(original->manifest);
    blobs_free(original->blobs);
    close_version(&original->lease);
    *original = (struct original){0};
}

const char *original_copy_text(const struct original *original)
{
    return original->embedding ? original->embedding->text : original->text;
}

/* Returns the time, for end_copy_phase(). */
static uint64_t begin_copy_phase(const struct store_copy *copy, const char *verb,
                                 const struct original *original)
{
    CLEANUP(free_ptr) char *name = text_format("%s %s@%s", verb, original->id, original->version);

    reporter_phase_begin(copy->reporter, name);
    return clock_now_usec();
}

static int end_copy_phase(const struct store_copy *copy, uint64_t begun, int result)
{
    reporter_phase_end(copy->reporter, clock_seconds_since(begun));
    return result;
}

/* Verifies the version in a store that is a directory. */
static int verify_in_store(struct store *store, const struct original *original,
                           enum verify_scope scope, const struct progress *progress,
                           struct error *error)
{
    CLEANUP(free_ptr) char *reference = text_format("%s@%s", original->id, original->version);
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    CLEANUP(verify_report_done) struct verify_report report = VERIFY_REPORT_INIT;
    int r = snapshot_open(store, reference, SNAPSHOT_VERIFY, &snapshot, error);

    if (r == 0)
        r = snapshot_verify(snapshot, scope, 0, &report, progress, error);
    return r < 0 ? r : verify_report_check(&report, error);
}

static int verify_whole(const struct store_copy *copy, struct store *store,
                        const struct original *original, struct error *error)
{
    const uint64_t begun = begin_copy_phase(copy, "verify", original);

    return end_copy_phase(copy, begun,
                          verify_in_store(store, original, VERIFY_ALL, copy->progress, error));
}

static bool table_fits_manifest(const struct chunk_table *table, const struct manifest *manifest)
{
    if (table->file_count != manifest->file_count)
        return false;
    for (size_t i = 0; i < table->file_count; i++) {
        if (!text_equal(table->files[i].path, manifest->files[i].path) ||
            table->files[i].bytes != manifest->files[i].bytes)
            return false;
    }
    return true;
}

/* For a version in an object store. */
static int read_original_table(const struct original *original, struct error *error)
{
    int r = blobs_prepare(original->blobs, BLOBS_VERIFY, error);

    if (r == 0 && !table_fits_manifest(original->blobs->table, original->manifest))
        return error_set(error, "snapshot-damaged", EBADMSG,
                         "The table of chunks has other files than the manifest");
    return r;
}

static void free_upload(struct store_upload **upload)
{
    if (*upload)
        (*upload)->store->ops->free_upload(*upload);
}

static int publish_copy(struct store_upload *upload, const struct original *original,
                        struct store_contents contents, struct error *error)
{
    const char *text = original_copy_text(original);
    CLEANUP(free_ptr) char *sum = manifest_sum(text, strlen(text));

    if (!sum)
        return error_set(error, "out-of-memory", ENOMEM, "No memory for a checksum");
    contents.manifest = original->embedding ? original->embedding->manifest : original->manifest;
    contents.text = text;
    contents.sum = sum;
    return upload->store->ops->publish(upload, &contents, error);
}

/* --- into an object store --- */

struct relayed_version {
    struct relay relay;
    const struct progress *progress;
};

static int relay_version(void *context, struct snapshot_objects *ret_objects, struct error *error)
{
    const struct relayed_version *version = context;
    int r = relay_run(&version->relay, version->progress, error);

    if (r == 0)
        *ret_objects = snapshot_objects_copy(version->relay.objects);
    return r;
}

static int send_original(const struct store_copy *copy, const struct original *original,
                         struct error *error)
{
    const struct store_ops *ops = copy->destination->ops;
    const struct artifact *kept = original_kept_protection(copy, original);
    CLEANUP(free_upload) struct store_upload *upload = NULL;
    struct relayed_version relayed = {
        .relay = {.objects = original_objects(original), .scratch = copy->scratch},
        .progress = copy->progress};
    struct store_contents contents = {.directory = -1,
                                      .progress = copy->progress,
                                      .send = relayed.relay.objects ? relay_version : NULL,
                                      .context = &relayed};
    int r = store_transfer(copy->source, &relayed.relay.from, error);

    if (r == 0)
        r = store_transfer(copy->destination, &relayed.relay.to, error);
    if (r == 0)
        r = kept ? ops->begin_relay(copy->destination, kept, original->id, original->version,
                                    &upload, error)
                 : ops->begin(copy->destination, original->id, original->version, &upload, error);
    if (r != 0)
        return r;
    if (kept)
        return ops->publish(upload, &contents, error);
    contents.directory = original->lease->directory;
    contents.key = original->lease->key;
    packer_set_compression(upload->packer, copy->compression);
    return publish_copy(upload, original, contents, error);
}

static int send_in_phase(const struct store_copy *copy, const struct original *original,
                         struct error *error)
{
    const uint64_t begun = begin_copy_phase(copy, "copy", original);

    return end_copy_phase(copy, begun, send_original(copy, original, error));
}

static int copy_to_objects(const struct store_copy *copy, const struct original *original,
                           struct error *error)
{
    int r = original->lease->objects ? read_original_table(original, error)
                                     : verify_whole(copy, copy->source, original, error);

    return r < 0 ? r : send_in_phase(copy, original, error);
}

/* --- into a directory --- */

static int write_text_anew(int directory, const char *name, const char *text, struct error *error)
{
    int r = text ? 0 : -ENOMEM;

    (void)unlinkat(directory, name, 0);
    if (r == 0)
        r = file_create_synced(directory, name, text, strlen(text));
    return r < 0 ? error_set(error, snapshot_write_code(r), r, "Can't write '%s'", name) : 0;
}

static int fill_partial(const struct store_copy *copy, const struct original *original,
                        const struct partial_copy *partial, struct error *error)
{
    const char *text = original_copy_text(original);
    CLEANUP(free_ptr) char *sum = manifest_sum(text, strlen(text));
    const uint64_t begun = begin_copy_phase(copy, "copy", original);
    int r = original_write_files(copy, original, partial, error);

    if (r == 0 && original->embedding)
        r = embedding_write(original->embedding, partial->files, copy->progress, error);
    if (r == 0)
        r = write_text_anew(partial->files, SNAPSHOT_MANIFEST, text, error);
    if (r == 0)
        r = write_text_anew(partial->files, SNAPSHOT_MANIFEST_SUM, sum, error);
    return end_copy_phase(copy, begun, r);
}

static int verify_partial(const struct store_copy *copy, const struct original *original,
                          const struct partial_copy *partial, struct error *error)
{
    CLEANUP(free_store) struct store *store = NULL;
    int r = store_open(partial->path, NULL, &store, error);

    return r < 0 ? r : verify_whole(copy, store, original, error);
}

static int publish_partial(struct store *store, const struct original *original,
                           const struct partial_copy *partial, struct error *error)
{
    CLEANUP(name_list_done) struct name_list names = NAME_LIST_INIT;
    CLEANUP(free_upload) struct store_upload *upload = NULL;
    int r = store->ops->begin(store, original->id, original->version, &upload, error);

    if (r != 0)
        return r;
    r = name_list_read(partial->files, &names);
    for (size_t i = 0; r == 0 && i < names.count; i++) {
        const char *name = names.names[i];

        if (!text_equal(name, SNAPSHOT_MANIFEST) && !text_equal(name, SNAPSHOT_MANIFEST_SUM) &&
            renameat(partial->files, name, upload->directory, name) < 0)
            r = -errno;
    }
    if (r < 0)
        return error_set(error, snapshot_write_code(r), r, "Can't move the files of the copy");
    return publish_copy(upload, original, (struct store_contents){.directory = upload->directory},
                        error);
}

/* Returns 1 if what an earlier copy had left was damaged, and is removed now. */
static int copy_through_partial(const struct store_copy *copy, const struct original *original,
                                struct error *error)
{
    CLEANUP(partial_copy_done) struct partial_copy partial = PARTIAL_COPY_INIT;
    const struct snapshot_objects *objects = original->lease->objects;
    /* The parts follow from the table, if there is one. */
    CLEANUP(free_ptr)
    char *both = text_format("%s%s", original_copy_text(original),
                             objects ? sha256_to_hex(&objects->chunks.digest).text : "");
    const struct sha256 identity = sha256_of(both, strlen(both));
    bool again = false;
    int r = partial_copy_open(copy->destination, original->id, original->version, &identity,
                              &partial, error);

    if (r == 0)
        r = fill_partial(copy, original, &partial, error);
    if (r == 0) {
        r = verify_partial(copy, original, &partial, error);
        again = partial.resumed && error_is(error, "snapshot-damaged");
    }
    if (r < 0 && !error_is(error, "snapshot-damaged"))
        return r;
    if (r == 0)
        r = publish_partial(copy->destination, original, &partial, error);
    partial_copy_remove(&partial);
    if (!again)
        return r;
    error_done(error);
    return 1;
}

static int copy_to_directory(const struct store_copy *copy, const struct original *original,
                             struct error *error)
{
    /* Contents are verified in the copy. */
    int r = original->lease->objects
                ? read_original_table(original, error)
                : verify_in_store(copy->source, original, VERIFY_METADATA, NULL, error);

    if (r < 0)
        return r;
    do
        r = copy_through_partial(copy, original, error);
    while (r > 0);
    return r;
}

/* A packer needs all files in one directory, so the version is completed in a store of its own. */
static int copy_through_scratch(const struct store_copy *copy, const struct original *original,
                                struct error *error)
{
    CLEANUP(staging_remove) struct staging staging = STAGING_INIT;
    CLEANUP(free_store) struct store *local = NULL;
    CLEANUP(original_done) struct original complete = {0};
    CLEANUP(free_ptr) char *path = NULL;
    struct store_copy there = *copy, onward = *copy;
    int r = staging_make(copy->destination, &staging, error);

    if (r < 0)
        return r;
    path = fd_path(staging.directory);
    if (!path)
        return error_set(error, "snapshot-write", 0, "Can't find the scratch directory");
    r = store_open(path, NULL, &local, error);
    there.destination = onward.source = local;
    there.rate = 0;
    if (r == 0)
        r = copy_to_directory(&there, original, error);
    if (r == 0)
        r = original_open(local, original->id, original->version, &complete, error);
    return r != 0 ? r : send_in_phase(&onward, &complete, error);
}

int original_copy(const struct store_copy *copy, const struct original *original,
                  struct error *error)
{
    if (store_directory(copy->destination))
        return copy_to_directory(copy, original, error);
    if (original_is_locked(original))
        return send_in_phase(copy, original, error);
    return original_needs_new_packs(copy, original) ? copy_through_scratch(copy, original, error)
                                                    : copy_to_objects(copy, original, error);
}
