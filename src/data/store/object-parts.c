/* SPDX-License-Identifier: Apache-2.0 */
#include "data/store/object-parts.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>

/* Each part has a tag: distribution 2 collects untagged manifests even if an index needs them. */
static char *part_tag(const struct artifact_token *token, size_t number)
{
    return text_format(PART_PREFIX "%s.%zu", token->text, number);
}

static int write_part(struct object_store *store, const struct artifact *part, size_t number,
                      struct object *ret_manifest, struct error *error)
{
    CLEANUP(free_ptr) char *name = part_tag(&part->token, number);
    CLEANUP(free_ptr) char *document = artifact_format(part);

    if (!document)
        return error_set(error, "out-of-memory", ENOMEM, "No memory for the tag '%s'", name);
    *ret_manifest = (struct object){sha256_of(document, strlen(document)), strlen(document)};
    return transfer_put_tag(store->transfer, name, document, false, error);
}

int parts_write(struct object_store *store, const struct artifact *artifact, const char *whole,
                char **ret_index, struct error *error)
{
    const size_t total = artifact->layer_count + 1, count = howmany(total, PART_LAYERS_MAXIMUM);
    CLEANUP(free_ptr) struct object *layers = allocate(total * sizeof *layers);
    CLEANUP(free_ptr) struct object *manifests = allocate(count * sizeof *manifests);
    struct artifact part = {.kind = KIND_PART, .token = artifact_token_new()};
    int r = transfer_put_object(store->transfer, whole, strlen(whole), layers, error);

    memcpy(layers + 1, artifact->layers, artifact->layer_count * sizeof *layers);
    part.date = transfer_date(store->transfer);
    for (size_t i = 0; r == 0 && i < count; i++) {
        part.layers = layers + i * PART_LAYERS_MAXIMUM;
        part.layer_count = MIN(total - i * PART_LAYERS_MAXIMUM, (size_t)PART_LAYERS_MAXIMUM);
        r = write_part(store, &part, i, &manifests[i], error);
    }
    if (r < 0)
        return r;
    *ret_index = artifact_format_index(&part.token, layers, manifests, count);
    return *ret_index ? 0 : error_set(error, "out-of-memory", ENOMEM, "No memory for an index");
}

static bool is_answer_intact(const struct object_request *request)
{
    const struct buffer *answer = &request->answer;
    struct sha256 digest;

    if (request->request.result < 0)
        return false;
    digest = sha256_of(answer->data, answer->length);
    return sha256_equal(&digest, &request->request.object.digest);
}

static int resolve_index(struct object_store *store, struct tag *tag,
                         const struct object_request *request, struct error *error)
{
    const struct object *whole = &request->request.object;
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    CLEANUP(free_ptr) void *fetched = NULL;
    const struct artifact_token token = tag->artifact.token;
    int r = is_answer_intact(request)
                ? 0
                : transfer_get_object(store->transfer, whole, &fetched, &failure);

    if (r == 0) {
        tag_take_document(tag, fetched ? fetched : request->answer.data, whole->bytes);
    } else if (r == -ENOENT || error_is(&failure, "snapshot-damaged")) {
        artifact_done(&tag->artifact);
        tag->problem =
            text_format("The document of the tag is missing or damaged: %s", failure.message);
    } else {
        error_move(error, &failure);
        return r;
    }
    tag->parts = token;
    return 0;
}

int parts_resolve(struct object_store *store, struct tag *tags, size_t count, struct error *error)
{
    CLEANUP(object_batch_done) struct object_batch batch = OBJECT_BATCH_INIT;
    size_t next = 0;
    int r;

    for (size_t i = 0; i < count; i++) {
        if (tags[i].artifact.kind == KIND_INDEX)
            object_batch_add(&batch, TRANSFER_OBJECT_GET, NULL, tags[i].artifact.layers);
    }
    r = object_batch_run(store, &batch, error);
    for (size_t i = 0; r == 0 && i < count; i++) {
        if (tags[i].artifact.kind == KIND_INDEX)
            r = resolve_index(store, &tags[i], &batch.requests[next++], error);
    }
    return r;
}

void parts_remove(struct object_store *store, const struct tag *tag)
{
    const size_t count = howmany(tag->artifact.layer_count + 1, PART_LAYERS_MAXIMUM);

    for (size_t i = 0; tag->parts.text[0] && i < count; i++) {
        CLEANUP(free_ptr) char *name = part_tag(&tag->parts, i);

        if (transfer_delete_tag(store->transfer, name, NULL) < 0)
            return;
    }
}

bool part_is_unused(const struct tag *part, const struct tag_list *tags)
{
    for (size_t i = 0; i < tags->count; i++) {
        const struct tag *tag = &tags->tags[i];

        if (tag->exists && (tag->problem || tag->artifact.kind == KIND_LATER ||
                            text_equal(tag->parts.text, part->artifact.token.text)))
            return false;
    }
    return true;
}
