/* SPDX-License-Identifier: Apache-2.0 */
/* The object store: deletes a version. Another tag keeps its objects, for those who read them. */
#include <errno.h>

#include "base/basic/fault.h"
#include "data/store/object-kept.h"
#include "data/store/object-parts.h"

/* A registry takes no document whose layers it lacks, and a damaged version has to go, too. */
static int drop_missing_layers(struct object_store *store, struct artifact *trash,
                               struct error *error)
{
    CLEANUP(object_batch_done) struct object_batch heads = OBJECT_BATCH_INIT;
    int r;

    for (size_t i = 0; i < trash->layer_count; i++)
        object_batch_add(&heads, TRANSFER_OBJECT_HEAD, NULL, &trash->layers[i]);
    r = object_batch_run(store, &heads, error);
    trash->layer_count = 0;
    for (size_t i = 0; r == 0 && i < heads.count; i++) {
        if (heads.requests[i].request.result == 0)
            trash->layers[trash->layer_count++] = heads.requests[i].request.object;
    }
    return r;
}

static int write_trash(struct object_store *store, const char *name, struct artifact *trash,
                       struct error *error)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    int r = tag_write(store, name, trash, &failure);

    if (r == -ENOENT) {
        r = drop_missing_layers(store, trash, error);
        return r < 0 ? r : tag_write(store, name, trash, error);
    }
    if (r < 0)
        error_move(error, &failure);
    return r;
}

static bool is_unread(const struct tag *tag, const void *digests)
{
    return tag->name[0] != '_' && !json_object_get(digests, tag->name);
}

/* Returns 1 if another tag has the same document, as after `oras tag`. Remembers the digests,
 * because a garbage collection asks for one version after the other. */
static int has_second_tag(struct object_store *store, const struct tag *version,
                          struct error *error)
{
    CLEANUP(tag_list_done) struct tag_list tags = TAG_LIST_INIT;
    struct sha256_hex own = sha256_to_hex(&version->digest);
    const char *name;
    json_t *digest;
    int r = tags_list(store, "", &tags, error);

    tags_select(&tags, is_unread, store->digests);
    if (r == 0)
        r = tags_read(store, &tags, error);
    if (r < 0)
        return r;
    for (size_t i = 0; i < tags.count; i++) {
        if (tags.tags[i].exists)
            (void)json_object_set_new(store->digests, tags.tags[i].name,
                                      json_string(sha256_to_hex(&tags.tags[i].digest).text));
    }
    (void)json_object_del(store->digests, version->name);
    json_object_foreach(store->digests, name, digest)
    {
        if (text_equal(json_string_value(digest), own.text))
            return 1;
    }
    return 0;
}

/* A rewrap changes the document, but not its token. */
static bool is_same_version(const struct tag *tag, const struct tag *version)
{
    const char *token = version->artifact.token.text;

    return tag->exists && (sha256_equal(&tag->digest, &version->digest) ||
                           (artifact_is_protected(&version->artifact) && *token &&
                            text_equal(tag->artifact.token.text, token)));
}

/* Returns 1 if the tag still has the version, and then it is deleted. */
static int delete_if_unchanged(struct object_store *store, const struct tag *version,
                               struct error *error)
{
    CLEANUP(tag_list_done) struct tag_list again = TAG_LIST_INIT;
    int shared = is_registry(store) ? has_second_tag(store, version, error) : 0;
    int r = shared < 0 ? shared : tag_load(store, version->name, &again, error);

    if (r < 0 || !is_same_version(again.tags, version))
        return r;
    /* A registry would delete the other tag, too. So this one first gets a document of its own. */
    if (shared)
        r = tag_write(store, version->name,
                      &(struct artifact){.kind = KIND_TRASH, .token = artifact_token_new()}, error);
    if (r == 0)
        r = tag_remove(store, version->name, error);
    if (r == 0 && !shared)
        parts_remove(store, again.tags);
    return r < 0 ? r : 1;
}

/* Returns 1, or 0 if another process has deleted it. */
static int move_to_trash(struct object_store *store, const struct snapshot_name *name,
                         struct tag *version, struct error *error)
{
    struct artifact trash = {.kind = KIND_TRASH,
                             .token = artifact_token_new(),
                             .date = transfer_date(store->transfer),
                             .id = name->id,
                             .version = name->version,
                             .text = version->artifact.token.text,
                             .layers = version->artifact.layers,
                             .layer_count = version->artifact.layer_count};
    CLEANUP(free_ptr) char *tag = text_format(TRASH_PREFIX "%s", trash.token.text);
    int r = write_trash(store, tag, &trash, error);

    if (r == 0 && artifact_is_protected(&version->artifact))
        r = object_await_rewraps(store, name, tag, error);
    if (r < 0)
        return r;
    r = delete_if_unchanged(store, version, error);
    /* After a failure the trash stays, because the version may be gone. */
    if (r == 0)
        (void)transfer_delete_tag(store->transfer, tag, NULL);
    return r;
}

/* The board reports a successful capture, which has no snapshot any more. */
static void remove_unused_board(struct object_store *store, const char *id)
{
    CLEANUP(store_page_done) struct store_page versions = STORE_PAGE_INIT;
    CLEANUP(tag_list_done) struct tag_list entries = TAG_LIST_INIT;
    CLEANUP(free_ptr) char *prefix = object_board_prefix(BOARD_SNAPSHOT, id);

    if (tags_list(store, prefix, &entries, NULL) < 0 || entries.count == 0 ||
        store->store.ops->list(&store->store, id, &versions, NULL) < 0 || versions.count > 0)
        return;
    for (size_t i = 0; i < entries.count; i++)
        (void)transfer_delete_tag(store->transfer, entries.tags[i].name, NULL);
}

int object_remove(struct store *base, const char *id, const char *version, struct error *error)
{
    struct object_store *store = as_object_store(base);
    CLEANUP(tag_list_done) struct tag_list found = TAG_LIST_INIT;
    CLEANUP(free_ptr) char *tag = NULL, *own_id = text_copy(id), *own_version = text_copy(version);
    int r = version_tag(store, id, version, &tag, error);

    tag_list_done(&store->newest);
    if (r == 0)
        r = tag_load(store, tag, &found, error);
    if (r == 0 && tag_is_version(found.tags))
        r = move_to_trash(store, &(struct snapshot_name){own_id, own_version}, found.tags, error);
    if (r < 0)
        return error_wrap(error, r, "Can't delete '%s@%s'", id, version);
    if (r == 0)
        return store_missing(base, id, version, error);
    r = fault_point("image-delete", error);
    if (r < 0)
        return r;
    kept_record_release_clients(base, found.tags->artifact.token.text);
    remove_unused_board(store, id);
    return STORE_FREED_LATER;
}
