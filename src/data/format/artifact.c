/* SPDX-License-Identifier: Apache-2.0 */
#include "data/format/artifact.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/log.h"
#include "base/basic/text.h"

#define IMAGE_MANIFEST "application/vnd.oci.image.manifest.v1+json"
#define IMAGE_INDEX "application/vnd.oci.image.index.v1+json"
#define LAYER_EMPTY "application/vnd.oci.empty.v1+json"
#define OWN_TYPES "application/vnd.stasis."
#define DIGEST_PREFIX "sha256:"
#define ANNOTATION(name) "stasis." name

/* With these limits, sums of sizes and of dates can't overflow. */
#define LAYER_BYTES_MAXIMUM (INT64_C(1) << 40)
#define DATE_MAXIMUM (UINT64_C(1) << 40)

static const char *const artifact_types[] = {
    [KIND_SNAPSHOT] = ARTIFACT_SNAPSHOT,   [KIND_TRASH] = OWN_TYPES "trash.v1",
    [KIND_UPLOAD] = OWN_TYPES "upload.v1", [KIND_SWEEP] = OWN_TYPES "sweep.v1",
    [KIND_BOARD] = OWN_TYPES "board.v1",   [KIND_PROBE] = OWN_TYPES "probe.v1",
    [KIND_PART] = OWN_TYPES "part.v1",     [KIND_INDEX] = OWN_TYPES "index.v1",
};

static struct object *copy_objects(const struct object *objects, size_t count)
{
    return count ? memcpy(allocate(count * sizeof *objects), objects, count * sizeof *objects)
                 : NULL;
}

void snapshot_objects_done(struct snapshot_objects *objects)
{
    free(objects->packs);
    *objects = SNAPSHOT_OBJECTS_INIT;
}

struct snapshot_objects snapshot_objects_copy(const struct snapshot_objects *objects)
{
    struct snapshot_objects copy = *objects;

    copy.packs = copy_objects(objects->packs, objects->pack_count);
    return copy;
}

const struct object *snapshot_object_at(const struct snapshot_objects *objects, size_t index)
{
    if (index >= 2)
        return &objects->packs[index - 2];
    return index == 0 ? &objects->manifest : &objects->chunks;
}

void artifact_set_objects(struct artifact *artifact, const struct snapshot_objects *objects)
{
    free(artifact->layers);
    artifact->layer_count = snapshot_objects_count(objects);
    artifact->layers = allocate(artifact->layer_count * sizeof *artifact->layers);
    for (size_t i = 0; i < artifact->layer_count; i++)
        artifact->layers[i] = *snapshot_object_at(objects, i);
}

struct snapshot_objects artifact_objects(const struct artifact *artifact)
{
    size_t count = artifact->layer_count - 2;

    return (struct snapshot_objects){.manifest = artifact->layers[0],
                                     .chunks = artifact->layers[1],
                                     .packs = copy_objects(artifact->layers + 2, count),
                                     .pack_count = count};
}

struct artifact_token artifact_token_new(void)
{
    struct artifact_token token;
    uint64_t random[2];
    ssize_t length;

    do
        length = getrandom(random, sizeof random, 0);
    while (length < 0 && errno == EINTR);
    if (length != (ssize_t)sizeof random) {
        log_warning("The kernel gives no random numbers");
        abort();
    }
    (void)snprintf(token.text, sizeof token.text, "%016" PRIx64 "%016" PRIx64, random[0],
                   random[1]);
    return token;
}

static const char *layer_type(size_t index)
{
    if (index >= 2)
        return LAYER_PACK;
    return index == 0 ? LAYER_MANIFEST : LAYER_CHUNKS;
}

static json_t *descriptor_json(const char *type, const struct object *object)
{
    struct sha256_hex hex = sha256_to_hex(&object->digest);

    return json_build("{ss ss+ sI}", "mediaType", type, "digest", DIGEST_PREFIX, hex.text, "size",
                      (json_int_t)object->bytes);
}

/* Returns false if the text is not UTF-8. */
static bool annotate_with(json_t *annotations, const char *key, const char *text)
{
    return !text || json_object_set_new(annotations, key, json_string(text)) == 0;
}

char *artifact_format(const struct artifact *artifact)
{
    const struct object empty = {sha256_of(ARTIFACT_EMPTY, strlen(ARTIFACT_EMPTY)),
                                 strlen(ARTIFACT_EMPTY)};
    CLEANUP(free_ptr) char *date = text_format("%" PRId64, artifact->date), *document = NULL;
    json_auto_t *layers = json_array(), *annotations = json_object(), *whole = NULL;

    for (size_t i = 0; i < artifact->layer_count; i++) {
        const char *type = artifact->kind == KIND_PART ? LAYER_PACK : layer_type(i);

        if (json_array_append_new(layers, descriptor_json(type, &artifact->layers[i])) < 0)
            return NULL;
    }
    /* Some registries refuse a document without layers. */
    if (artifact->layer_count == 0)
        (void)json_array_append_new(layers, descriptor_json(LAYER_EMPTY, &empty));
    if (!annotate_with(annotations, ANNOTATION("token"), artifact->token.text) ||
        !annotate_with(annotations, ANNOTATION("date"), date) ||
        !annotate_with(annotations, ANNOTATION("id"), artifact->id) ||
        !annotate_with(annotations, ANNOTATION("version"), artifact->version) ||
        !annotate_with(annotations, ANNOTATION("namespace"), artifact->tenant) ||
        !annotate_with(annotations, ANNOTATION("outline"), artifact->outline) ||
        !annotate_with(annotations, ANNOTATION("key"), artifact->key) ||
        !annotate_with(annotations, ANNOTATION("signature"), artifact->signature) ||
        !annotate_with(annotations, ANNOTATION("text"), artifact->text))
        return NULL;
    whole = json_build("{si ss ss so sO sO}", "schemaVersion", 2, "mediaType", IMAGE_MANIFEST,
                       "artifactType", artifact_types[artifact->kind], "config",
                       descriptor_json(LAYER_EMPTY, &empty), "layers", layers, "annotations",
                       annotations);
    document = json_dumps(whole, JSON_COMPACT);
    return document && strlen(document) <= ARTIFACT_BYTES_MAXIMUM ? STEAL_PTR(document) : NULL;
}

char *artifact_format_index(const struct artifact_token *token, const struct object *whole,
                            const struct object *parts, size_t count)
{
    CLEANUP(free_ptr) char *size = text_format("%" PRIu64, whole->bytes);
    json_auto_t *manifests = json_array(), *index = NULL;

    for (size_t i = 0; i < count; i++) {
        json_t *part = descriptor_json(IMAGE_MANIFEST, &parts[i]);

        /* Without a platform, `skopeo copy` would choose one part, and copy only that. */
        (void)json_object_set_new(
            part, "platform", json_build("{ss ss}", "architecture", "unknown", "os", "unknown"));
        if (json_array_append_new(manifests, part) < 0)
            return NULL;
    }
    index = json_build("{si ss ss sO s{ss ss ss}}", "schemaVersion", 2, "mediaType", IMAGE_INDEX,
                       "artifactType", artifact_types[KIND_INDEX], "manifests", manifests,
                       "annotations", ANNOTATION("token"), token->text, ANNOTATION("document"),
                       sha256_to_hex(&whole->digest).text, ANNOTATION("size"), size);
    return json_dumps(index, JSON_COMPACT);
}

static enum artifact_kind kind_of_type(const char *type)
{
    for (size_t i = 0; i < sizeof artifact_types / sizeof artifact_types[0]; i++) {
        if (text_equal(type, artifact_types[i]))
            return (enum artifact_kind)i;
    }
    return text_starts_with(type, OWN_TYPES) ? KIND_LATER : KIND_FOREIGN;
}

static bool parse_descriptor(const json_t *descriptor, struct object *ret_object)
{
    const char *digest = json_member_text(descriptor, "digest");
    const json_t *size = json_object_get(descriptor, "size");
    json_int_t bytes = json_integer_value(size);

    ret_object->bytes = (uint64_t)bytes;
    return json_is_integer(size) && bytes >= 0 && bytes <= LAYER_BYTES_MAXIMUM &&
           text_starts_with(digest, DIGEST_PREFIX) &&
           sha256_from_hex(digest + strlen(DIGEST_PREFIX), &ret_object->digest) == 0;
}

static bool parse_layers(const json_t *layers, struct artifact *artifact)
{
    size_t count = json_array_size(layers);

    artifact->layers = allocate((count + 1) * sizeof *artifact->layers);
    for (size_t i = 0; i < count; i++) {
        const json_t *layer = json_array_get(layers, i);
        const char *type = json_member_text(layer, "mediaType");

        if (text_equal(type, LAYER_EMPTY))
            continue;
        if (!parse_descriptor(layer, &artifact->layers[artifact->layer_count]))
            return false;
        if (artifact->kind == KIND_SNAPSHOT && !text_equal(type, layer_type(artifact->layer_count)))
            artifact->kind = KIND_LATER;
        artifact->layer_count++;
    }
    return json_is_array(layers) && (artifact->kind != KIND_SNAPSHOT || artifact->layer_count >= 2);
}

static bool parse_index(const json_t *annotations, struct artifact *artifact)
{
    struct object *whole = artifact->layers = allocate(sizeof *artifact->layers);

    artifact->layer_count = 1;
    return sha256_from_hex(json_member_text(annotations, ANNOTATION("document")), &whole->digest) ==
               0 &&
           text_to_uint64(json_member_text(annotations, ANNOTATION("size")), &whole->bytes) == 0 &&
           whole->bytes > 0 && whole->bytes <= ARTIFACT_BYTES_MAXIMUM;
}

static char *copy_annotation(const json_t *annotations, const char *key)
{
    return text_copy_or_null(json_string_value(json_object_get(annotations, key)));
}

/* Tools that copy a snapshot may drop its annotations, and it needs none. */
static bool parse_annotations(const json_t *annotations, struct artifact *artifact)
{
    const char *token = json_member_text(annotations, ANNOTATION("token"));
    uint64_t date;

    if (strlen(token) == sizeof artifact->token.text - 1 &&
        !token[strspn(token, "0123456789abcdef")])
        memcpy(artifact->token.text, token, sizeof artifact->token.text);
    artifact->id = copy_annotation(annotations, ANNOTATION("id"));
    artifact->version = copy_annotation(annotations, ANNOTATION("version"));
    artifact->tenant = copy_annotation(annotations, ANNOTATION("namespace"));
    artifact->outline = copy_annotation(annotations, ANNOTATION("outline"));
    artifact->key = copy_annotation(annotations, ANNOTATION("key"));
    artifact->signature = copy_annotation(annotations, ANNOTATION("signature"));
    artifact->text = copy_annotation(annotations, ANNOTATION("text"));
    if (text_to_uint64(json_member_text(annotations, ANNOTATION("date")), &date) < 0 ||
        date > DATE_MAXIMUM)
        return artifact->kind == KIND_SNAPSHOT || artifact->kind == KIND_INDEX ||
               artifact->kind == KIND_LATER;
    artifact->date = (int64_t)date;
    return true;
}

int artifact_parse(const char *document, size_t length, struct artifact *ret_artifact,
                   struct error *error)
{
    CLEANUP(artifact_done) struct artifact artifact = ARTIFACT_INIT;
    json_auto_t *json = length > 0 && length <= ARTIFACT_BYTES_MAXIMUM
                            ? json_loadb(document, length, JSON_REJECT_DUPLICATES, NULL)
                            : NULL;

    if (!json_is_object(json))
        return error_set(error, "snapshot-damaged", EBADMSG,
                         "The document of the tag is not a JSON object");
    artifact.kind = kind_of_type(json_member_text(json, "artifactType"));
    if (artifact.kind != KIND_FOREIGN) {
        const bool valid = artifact.kind == KIND_INDEX
                               ? parse_index(json_object_get(json, "annotations"), &artifact)
                               : parse_layers(json_object_get(json, "layers"), &artifact);

        if (!valid && artifact.kind != KIND_LATER)
            return error_set(error, "snapshot-damaged", EBADMSG,
                             "The document of the tag has invalid layers");
        if (!parse_annotations(json_object_get(json, "annotations"), &artifact))
            return error_set(error, "snapshot-damaged", EBADMSG,
                             "The document of the tag has no valid date");
    }
    *ret_artifact = artifact;
    artifact = ARTIFACT_INIT;
    return 0;
}

struct artifact artifact_copy_protection(const struct artifact *artifact)
{
    return (struct artifact){.kind = KIND_SNAPSHOT,
                             .id = text_copy_or_null(artifact->id),
                             .version = text_copy_or_null(artifact->version),
                             .tenant = text_copy_or_null(artifact->tenant),
                             .outline = text_copy_or_null(artifact->outline),
                             .key = text_copy_or_null(artifact->key),
                             .signature = text_copy_or_null(artifact->signature)};
}

void artifact_done(struct artifact *artifact)
{
    free(artifact->id);
    free(artifact->version);
    free(artifact->text);
    free(artifact->tenant);
    free(artifact->outline);
    free(artifact->key);
    free(artifact->signature);
    free(artifact->layers);
    *artifact = ARTIFACT_INIT;
}
