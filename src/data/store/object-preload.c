/* SPDX-License-Identifier: Apache-2.0 */
/* The object store: reads the tags and manifests of many versions in a few round trips, and looks
 * for missing or unreadable objects if that takes only a few more. */
#include <errno.h>
#include <string.h>

#include "data/store/object-keys.h"

enum {
    MANIFESTS_BYTES_MAXIMUM = 256 << 20, /* more are read one at a time */
    MANIFEST_BYTES_PRELOADED = 16 << 20,
    HEADS_MAXIMUM = 512,
};

struct preloaded {
    unsigned users;
    struct tag_list tags;
    struct object_batch manifests, heads;

    /* Maps: from names and from digests to positions in the above. Of heads, only those that have
     * failed. */
    json_t *tag_positions, *manifest_positions, *failed_positions;
};

static json_t *lookup_digest(const json_t *map, const struct object *object)
{
    return json_object_get(map, sha256_to_hex(&object->digest).text);
}

static void add_object(json_t *map, const struct object *object, size_t value)
{
    (void)json_object_set_new(map, sha256_to_hex(&object->digest).text,
                              json_integer((json_int_t)value));
}

static bool may_be_read(const struct object_store *store, const struct tag *tag)
{
    CLEANUP(clearance_done) struct clearance clearance = CLEARANCE_INIT;

    return tag->artifact.kind == KIND_SNAPSHOT && tag_clear(store, tag, &clearance, NULL) == 0;
}

static int preload_manifests(struct object_store *store, struct preloaded *preloaded,
                             struct error *error)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < preloaded->tags.count && bytes < MANIFESTS_BYTES_MAXIMUM; i++) {
        const struct artifact *artifact = &preloaded->tags.tags[i].artifact;
        const struct object *manifest = artifact->layers;

        if (!may_be_read(store, &preloaded->tags.tags[i]) || manifest->bytes == 0 ||
            manifest->bytes > MANIFEST_BYTES_PRELOADED ||
            lookup_digest(preloaded->manifest_positions, manifest))
            continue;
        add_object(preloaded->manifest_positions, manifest, preloaded->manifests.count);
        object_batch_add(&preloaded->manifests, TRANSFER_OBJECT_GET, NULL, manifest);
        bytes += manifest->bytes;
    }
    return object_batch_run(store, &preloaded->manifests, error);
}

/* Asks for each table and pack that `present` does not have with the right size, and stops when
 * there are too many. Returns whether it has asked for all. */
static bool add_heads(const struct tag_list *tags, const json_t *present,
                      struct object_batch *heads)
{
    json_auto_t *asked = json_object();

    for (size_t i = 0; i < tags->count; i++) {
        const struct artifact *artifact = &tags->tags[i].artifact;

        for (size_t k = 1; artifact->kind == KIND_SNAPSHOT && k < artifact->layer_count; k++) {
            const struct object *object = &artifact->layers[k];
            const json_t *bytes = lookup_digest(present, object);

            if ((bytes && (uint64_t)json_integer_value(bytes) == object->bytes) ||
                lookup_digest(asked, object))
                continue;
            if (heads->count == HEADS_MAXIMUM)
                return false;
            add_object(asked, object, 0);
            object_batch_add(heads, TRANSFER_OBJECT_HEAD, NULL, object);
        }
    }
    return true;
}

/* A listing of S3 shows a thousand objects with one request. A registry has none, but keeps the
 * layers of its tags itself. */
static int find_missing(struct object_store *store, struct preloaded *preloaded,
                        struct error *error)
{
    CLEANUP(transfer_listing_done) struct transfer_listing listing = TRANSFER_LISTING_INIT;
    struct object_batch *heads = &preloaded->heads;
    json_auto_t *present = json_object();
    int r;

    if (!add_heads(&preloaded->tags, present, heads)) {
        if (is_registry(store))
            return 0;
        r = transfer_list_objects(store->transfer, &listing, error);
        if (r < 0)
            return r;
        for (size_t i = 0; i < listing.count; i++)
            (void)json_object_set_new(present, listing.entries[i].name,
                                      json_integer((json_int_t)listing.entries[i].bytes));
        object_batch_done(heads);
        (void)add_heads(&preloaded->tags, present, heads);
    }
    heads->takes_refusals = true;
    r = object_batch_run(store, heads, error);
    for (size_t i = 0; r == 0 && i < heads->count; i++) {
        if (heads->requests[i].request.result < 0)
            add_object(preloaded->failed_positions, &heads->requests[i].request.object, i);
    }
    return r;
}

int object_preload(struct store *base, const struct snapshot_name *names, size_t count,
                   bool with_files, struct error *error)
{
    struct object_store *store = as_object_store(base);
    struct preloaded *preloaded = store->preloaded;
    int r;

    if (preloaded) {
        preloaded->users++;
        return 0;
    }
    store->preloaded = preloaded = allocate(sizeof *preloaded);
    *preloaded = (struct preloaded){.users = 1,
                                    .manifests.takes_refusals = true,
                                    .tag_positions = json_object(),
                                    .manifest_positions = json_object(),
                                    .failed_positions = json_object()};
    for (size_t i = 0; i < count; i++) {
        char *name;

        if (version_tag(store, names[i].id, names[i].version, &name, NULL) < 0)
            continue;
        (void)json_object_set_new(preloaded->tag_positions, name,
                                  json_integer((json_int_t)preloaded->tags.count));
        tag_list_add(&preloaded->tags, name);
    }
    r = tags_read_available(store, &preloaded->tags, error);
    if (r == 0)
        r = preload_manifests(store, preloaded, error);
    if (r == 0 && with_files)
        r = find_missing(store, preloaded, error);
    if (r < 0)
        object_unload(base);
    return r;
}

void object_unload(struct store *base)
{
    struct preloaded *preloaded = as_object_store(base)->preloaded;

    if (--preloaded->users > 0)
        return;
    tag_list_done(&preloaded->tags);
    object_batch_done(&preloaded->manifests);
    object_batch_done(&preloaded->heads);
    json_decref(preloaded->tag_positions);
    json_decref(preloaded->manifest_positions);
    json_decref(preloaded->failed_positions);
    free(preloaded);
    as_object_store(base)->preloaded = NULL;
}

const struct tag *preloaded_tag(const struct object_store *store, const char *name)
{
    const struct preloaded *preloaded = store->preloaded;
    const json_t *position = preloaded ? json_object_get(preloaded->tag_positions, name) : NULL;

    return position ? &preloaded->tags.tags[json_integer_value(position)] : NULL;
}

const char *preloaded_manifest(const struct object_store *store, const struct object *object)
{
    const struct preloaded *preloaded = store->preloaded;
    const json_t *position =
        preloaded ? lookup_digest(preloaded->manifest_positions, object) : NULL;
    const struct buffer *text;
    struct sha256 digest;

    if (!position)
        return NULL;
    text = &preloaded->manifests.requests[json_integer_value(position)].answer;
    if (text->length != object->bytes)
        return NULL;
    digest = sha256_of(text->data, text->length);
    return sha256_equal(&digest, &object->digest) ? text->data : NULL;
}

const struct error *preloaded_failure(const struct object_store *store, const struct object *object)
{
    const struct preloaded *preloaded = store->preloaded;
    const json_t *position = preloaded ? lookup_digest(preloaded->failed_positions, object) : NULL;

    return position ? &preloaded->heads.requests[json_integer_value(position)].request.error : NULL;
}
