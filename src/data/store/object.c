/* SPDX-License-Identifier: Apache-2.0 */
/* The object store: opens, lists and reads versions. Nothing here writes to the store. */
#include "data/store/object.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "data/format/layout.h"
#include "data/format/manifest.h"
#include "data/pack/read/reader.h"
#include "data/store/object-cached.h"
#include "data/store/object-keys.h"
#include "data/store/outline.h"
#include "data/store/version.h"

static int object_list(struct store *base, const char *id, struct store_page *page,
                       struct error *error)
{
    CLEANUP(tag_list_done) struct tag_list tags = TAG_LIST_INIT;
    CLEANUP(free_ptr) char *prefix = id ? text_format("%s.v", id) : text_copy("");
    int r = tags_list(as_object_store(base), prefix, &tags, error);

    for (size_t i = 0; r == 0 && i < tags.count; i++) {
        struct snapshot_name name;

        if (!version_tag_parse(tags.tags[i].name, &name))
            continue;
        if ((!id || text_equal(name.id, id)) && store_page_add(page, name.id, name.version) < 0)
            r = error_set(error, "out-of-memory", ENOMEM, "Too many snapshots");
        free(name.id);
        free(name.version);
    }
    return r;
}

static int object_exists(struct store *base, const char *id, const char *version,
                         struct error *error)
{
    struct object_store *store = as_object_store(base);
    CLEANUP(free_ptr) char *name = NULL;
    int r = version_tag(store, id, version, &name, error);

    tag_list_done(&store->newest);
    if (r == 0)
        r = tag_load(store, name, &store->newest, error);
    if (r == 0 && tag_is_version(store->newest.tags))
        return 1;
    tag_list_done(&store->newest);
    return r;
}

/* Finds the tag of a snapshot. It is in `read`, which the caller releases, or it is preloaded. */
static int find_snapshot_tag(struct object_store *store, const char *id, const char *version,
                             struct tag_list *read, const struct tag **ret_tag, struct error *error)
{
    CLEANUP(free_ptr) char *name = NULL, *location = NULL;
    const struct tag *tag;
    int r = version_tag(store, id, version, &name, error);

    *read = store->newest;
    store->newest = TAG_LIST_INIT;
    if (r < 0)
        return r;
    tag =
        read->count && text_equal(read->tags->name, name) ? read->tags : preloaded_tag(store, name);
    if (!tag) {
        tag_list_done(read);
        r = version_tag_load(store, name, read, error);
        if (r < 0)
            return r;
        tag = read->tags;
    }
    *ret_tag = tag;
    location = tag_location(store, name);
    if (!tag_is_version(tag))
        return store_missing(&store->store, id, version, error);
    if (tag->refusal)
        return error_set(error, tag->refusal, EIO, "%s", tag->problem);
    if (tag->problem)
        return error_set(error, "snapshot-damaged", EBADMSG, "%s: %s", location, tag->problem);
    if (tag->artifact.kind == KIND_LATER)
        return error_set(error, "snapshot-version", EPROTONOSUPPORT,
                         "%s is stored in a format that this version does not know", location);
    return 0;
}

static void object_release(struct store_version *base)
{
    struct object_version *version = (struct object_version *)base;

    snapshot_objects_done(&version->objects);
    clearance_done(&version->clearance);
    artifact_done(&version->artifact);
    free(version);
}

static const char *key_id_or_null(const struct key_id *id)
{
    return id->text[0] ? id->text : NULL;
}

static int object_lease(struct store *base, const char *id, const char *version,
                        struct store_version **ret_version, struct error *error)
{
    struct object_store *store = as_object_store(base);
    CLEANUP(tag_list_done) struct tag_list read = TAG_LIST_INIT;
    struct object_version *opened;
    const struct tag *tag = NULL;
    int r = find_snapshot_tag(store, id, version, &read, &tag, error);

    if (r != 0)
        return r;
    opened = allocate(sizeof *opened);
    r = tag_clear(store, tag, &opened->clearance, error);
    if (r < 0) {
        CLEANUP(free_ptr) char *location = tag_location(store, tag->name);

        object_release(&opened->version);
        return error_wrap(error, r, "%s", location);
    }
    opened->objects = artifact_objects(&tag->artifact);
    opened->artifact = artifact_copy_protection(&tag->artifact);
    opened->version = (struct store_version){.store = base,
                                             .directory = -1,
                                             .objects = &opened->objects,
                                             .artifact = &opened->artifact,
                                             .key = clearance_key(&opened->clearance),
                                             .signer = key_id_or_null(&opened->clearance.signer),
                                             .wrapper = key_id_or_null(&opened->clearance.wrapper)};
    *ret_version = &opened->version;
    return 0;
}

static int object_outline(struct store *base, const char *id, const char *version,
                          struct version_outline *ret_outline, struct error *error)
{
    struct object_store *store = as_object_store(base);
    CLEANUP(tag_list_done) struct tag_list read = TAG_LIST_INIT;
    CLEANUP(clearance_done) struct clearance clearance = CLEARANCE_INIT;
    CLEANUP(error_done) struct error refusal = ERROR_INIT;
    const struct tag *tag = NULL;
    int r = find_snapshot_tag(store, id, version, &read, &tag, error);

    if (r != 0)
        return r;
    r = tag_clear(store, tag, &clearance, &refusal);
    *ret_outline = (struct version_outline){
        .json = outline_read(&tag->artifact, r == 0 || error_is_locked(&refusal)),
        .artifact = artifact_copy_protection(&tag->artifact),
        .objects = artifact_objects(&tag->artifact)};
    return 0;
}

static int fetch_manifest(struct object_store *store, const struct object *object, void **ret_text,
                          struct error *error)
{
    int r = object->bytes > 0 && object->bytes <= MANIFEST_BYTES_MAXIMUM
                ? transfer_get_object(store->transfer, object, ret_text, error)
                : error_set(error, "snapshot-damaged", EBADMSG,
                            "'" SNAPSHOT_MANIFEST "' has %" PRIu64 " bytes", object->bytes);

    if (r != -ENOENT)
        return r;
    return error_set(error, "snapshot-damaged", ENOENT,
                     "'" SNAPSHOT_MANIFEST "' is missing in the store (the object %s)",
                     sha256_to_hex(&object->digest).text);
}

static int parse_encrypted_manifest(const struct data_key *key, const void *data, size_t length,
                                    struct manifest **ret_manifest, struct error *error)
{
    CLEANUP(free_ptr) char *text = allocate(length);

    if (cipher_decrypt_object(key, LAYER_MANIFEST, data, length, text) < 0)
        return error_set(error, "snapshot-damaged", EBADMSG,
                         "'" SNAPSHOT_MANIFEST "' can't be decrypted with the key of the snapshot");
    return manifest_parse(text, length - CIPHER_OVERHEAD_BYTES, ret_manifest, error);
}

static int object_manifest(struct store_version *version, struct manifest **ret_manifest,
                           struct error *error)
{
    struct object_store *store = as_object_store(version->store);
    const struct object *object = &version->objects->manifest;
    const char *text = preloaded_manifest(store, object);
    CLEANUP(free_ptr) void *fetched = NULL;
    int r = text ? 0 : fetch_manifest(store, object, &fetched, error);

    if (r < 0)
        return r;
    text = text ? text : fetched;
    return version->key
               ? parse_encrypted_manifest(version->key, text, object->bytes, ret_manifest, error)
               : manifest_parse(text, object->bytes, ret_manifest, error);
}

static int object_check(struct store *store, const struct snapshot_objects *objects,
                        struct error *error)
{
    const struct error *refusal = NULL;

    for (size_t i = 0; i < snapshot_objects_count(objects); i++) {
        const struct object *object = snapshot_object_at(objects, i);
        const struct error *failure = preloaded_failure(as_object_store(store), object);

        if (failure && transfer_error_is_refusal(failure))
            refusal = refusal ? refusal : failure;
        else if (failure)
            return error_set(error, "snapshot-damaged", ENOENT,
                             "The object sha256:%s is missing, or has another size",
                             sha256_to_hex(&object->digest).text);
    }
    return refusal ? error_set(error, refusal->code, EIO, "%s", refusal->message) : 0;
}

static int object_stat(struct store_version *version, const char *path, struct store_stat *ret_stat,
                       struct error *error)
{
    CLEANUP(free_manifest) struct manifest *manifest = NULL;
    const struct manifest_file *file;
    uint64_t bytes = 0;

    if (path) {
        int r = object_manifest(version, &manifest, error);

        if (r < 0)
            return r;
        file = manifest_find(manifest, path);
        if (!file)
            return version_unreadable(path, -ENOENT, error);
        bytes = file->bytes;
    }
    for (size_t i = 0; !path && i < snapshot_objects_count(version->objects); i++)
        bytes += snapshot_object_at(version->objects, i)->bytes;
    *ret_stat = (struct store_stat){.bytes = bytes, .occupied = bytes};
    return 0;
}

static struct blobs *object_blobs(struct store_version *version)
{
    struct blobs *blobs = blobs_of_packs(as_object_store(version->store)->transfer,
                                         version->store->cache, version->objects, version->key);

    blobs->is_signed = version->signer != NULL;
    return blobs;
}

static char *object_location(const struct store *store, const char *id, const char *version)
{
    CLEANUP(free_ptr) char *tag = text_format("%s.v%s", id, version);

    return tag_location((const struct object_store *)store, tag);
}

static int object_transfer(struct store *base, struct transfer **ret_transfer, struct error *error)
{
    int r = object_connect(as_object_store(base), error);

    if (r == 0)
        *ret_transfer = as_object_store(base)->transfer;
    return r;
}

static void object_free(struct store *base)
{
    struct object_store *store = as_object_store(base);

    tag_list_done(&store->newest);
    error_done(&base->outage);
    json_decref(store->digests);
    transfer_free(store->transfer);
    cache_free(base->cache);
    object_keys_done(store);
    location_done(&store->location);
    free(store);
}

static const struct store_ops object_ops = {
    .list = object_list,
    .lease = object_lease,
    .stat = object_stat,
    .blobs = object_blobs,
    .release = object_release,
    .begin = object_begin,
    .begin_relay = object_begin_relay,
    .publish = object_publish,
    .free_upload = object_free_upload,
    .remove = object_remove,
    .collect = object_collect,
    .board_put = object_board_put,
    .board_list = object_board_list,
    .exists = object_exists,
    .preload = object_preload,
    .unload = object_unload,
    .manifest = object_manifest,
    .outline = object_outline,
    .check = object_check,
    .location = object_location,
    .trim_cache = object_trim_cache,
    .transfer = object_transfer,
    .free = object_free,
};

int object_store_open(const char *url, const struct store_options *options,
                      struct store **ret_store, struct error *error)
{
    struct location location = LOCATION_INIT;
    struct object_store *store;
    int r = location_parse(url, &location, error);

    if (r < 0)
        return r;
    store = allocate(sizeof *store);
    *store = (struct object_store){.store = {.ops = &object_ops, .name = text_copy(location.url)},
                                   .location = location,
                                   .digests = json_object()};
    if (options) {
        store->options = options->transfer;
        store->has_digest = sha256_from_hex(options->digest, &store->digest) == 0;
        store->store.shares_nothing = options->shares_nothing;
        /* By default the cache would be a second copy, often on the same disk. */
        if (location.kind != LOCATION_FOLDER || options->cache.directory)
            store->store.cache = cache_open(&options->cache, location.url);
        r = object_keys_open(store, options, error);
        store->options.has_keys = store->keys.folder != NULL;
    }
    if (r < 0) {
        store_free(&store->store);
        return r;
    }
    *ret_store = &store->store;
    return 0;
}
