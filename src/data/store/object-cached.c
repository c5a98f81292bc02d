/* SPDX-License-Identifier: Apache-2.0 */
#include "data/store/object-cached.h"

#include <endian.h>
#include <string.h>

#include "data/store/object-keys.h"

struct sha256 version_digest(const char *tag, const struct artifact *artifact)
{
    CLEANUP(free_sha256) struct sha256_state *state = sha256_begin();

    sha256_update(state, tag, strlen(tag) + 1);
    for (size_t i = 0; i < artifact->layer_count; i++) {
        const uint64_t bytes = htole64(artifact->layers[i].bytes);

        sha256_update(state, artifact->layers[i].digest.bytes, SHA256_BYTES);
        sha256_update(state, &bytes, sizeof bytes);
    }
    return sha256_finish(state);
}

struct sha256 version_cache_document(const struct store_version *version, const char *id,
                                     const char *number)
{
    CLEANUP(artifact_done) struct artifact artifact = artifact_copy_protection(version->artifact);
    CLEANUP(free_ptr) char *tag = text_format("%s.v%s", id, number), *document = NULL;
    struct sha256 digest;

    artifact_set_objects(&artifact, version->objects);
    digest = version_digest(tag, &artifact);
    document = artifact_format(&artifact);
    if (document)
        cache_add_text(version->store->cache, &digest, document);
    return digest;
}

/* Whether the cache has the document that the caller of the store expects. One that the keys refuse
 * does not count, because the store may have a rewrapped one. The caller releases the list. */
static bool find_cached_tag(struct object_store *store, const char *name, struct tag_list *list)
{
    CLEANUP(free_ptr)
    char *document = store->has_digest ? cache_read_text(store->store.cache, &store->digest) : NULL;
    CLEANUP(clearance_done) struct clearance clearance = CLEARANCE_INIT;
    struct sha256 digest;

    tag_list_add(list, text_copy(name));
    list->tags->exists = true;
    if (!document || artifact_parse(document, strlen(document), &list->tags->artifact, NULL) < 0)
        return false;
    digest = version_digest(name, &list->tags->artifact);
    return list->tags->artifact.kind == KIND_SNAPSHOT && sha256_equal(&digest, &store->digest) &&
           tag_clear(store, list->tags, &clearance, NULL) == 0;
}

/* The store is asked first, so that a deletion, new keys and withdrawn rights take effect on every
 * machine. */
int version_tag_load(struct object_store *store, const char *name, struct tag_list *list,
                     struct error *error)
{
    static const char *const outages[] = {"store-timeout", "store-unreachable", "store-throttled",
                                          "store-server",  "store-answer",      NULL};
    CLEANUP(tag_list_done) struct tag_list cached = TAG_LIST_INIT;
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    unsigned former;
    int r;

    if (!find_cached_tag(store, name, &cached))
        return tag_load(store, name, list, error);
    former = object_limit_wait(store, STORE_GLANCE_SECONDS);
    r = tag_load(store, name, list, &failure);
    (void)object_limit_wait(store, former);
    if (r == 0 || !error_is_one_of(&failure, outages)) {
        error_move(r < 0 ? error : NULL, &failure);
        return r;
    }
    error_move(&store->store.outage, &failure);
    tag_list_done(list);
    *list = cached;
    cached = TAG_LIST_INIT;
    return 0;
}
