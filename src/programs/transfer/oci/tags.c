/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/transfer/oci/tags.h"

#include <jansson.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "programs/transfer/oci/answer.h"
#include "programs/transfer/oci/blobs.h"
#include "programs/transfer/oci/reference.h"

#define MANIFEST_TYPE "application/vnd.oci.image.manifest.v1+json"
#define INDEX_TYPE "application/vnd.oci.image.index.v1+json"

/* With fewer types, a registry hides or converts what other programs have written. */
#define ACCEPT_MANIFESTS                                     \
    "Accept: " MANIFEST_TYPE ", " INDEX_TYPE ", "            \
    "application/vnd.docker.distribution.manifest.v2+json, " \
    "application/vnd.docker.distribution.manifest.list.v2+json"

#define TAG_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"

enum {
    PAGE_TAGS = 1000, /* the most that ECR allows */
    PAGES_MAXIMUM = 10000,
    TAGS_MAXIMUM = 1000000,
    TAG_LENGTH_MAXIMUM = 128,
    LISTING_MAXIMUM = 256 << 20,
};

static char *digest_of_body(const struct wire_answer *answer)
{
    struct sha256 digest = sha256_of(answer->body, answer->length);

    return text_format("sha256:%s", sha256_to_hex(&digest).text);
}

/* `reference` is a tag or a digest. */
static int call_manifest(struct repository *repository, struct attempt *attempt, struct call call,
                         const char *reference, struct reply *reply, struct error *error)
{
    CLEANUP(free_ptr) char *path = text_format("manifests/%s", reference);

    call.path = path;
    return repository_call(repository, attempt, &call, reply, error);
}

static int fetch_manifest(struct repository *repository, struct attempt *attempt,
                          struct reply *reply, struct error *error)
{
    const struct call call = {.method = "GET", .headers = {ACCEPT_MANIFESTS}};
    CLEANUP(free_ptr) char *digest = NULL;
    const char *announced;
    int r = call_manifest(repository, attempt, call, attempt->tag, reply, error);

    if (r < 0)
        return r;
    if (reply->answer.status != 200)
        return repository_fail(repository, attempt, reply, error);
    digest = digest_of_body(&reply->answer);
    announced = wire_header(&reply->answer, "Docker-Content-Digest");
    if (announced && text_starts_with(announced, "sha256:") && !text_equal(announced, digest))
        return error_set(error, "store-answer", EPROTO, "The manifest does not match its digest");
    return 0;
}

int registry_get_tag(struct repository *repository, struct attempt *attempt, struct error *error)
{
    CLEANUP(reply_done) struct reply reply = REPLY_INIT;
    int r = fetch_manifest(repository, attempt, &reply, error);

    if (r == 0)
        (void)attempt_deliver(attempt, reply.answer.body, reply.answer.length);
    return r;
}

/* Not all registries check that the blobs of a manifest exist, but the tools that copy it do. */
static int ensure_empty_blob(struct repository *repository, struct attempt *attempt,
                             struct error *error)
{
    const struct object empty = {sha256_of(ARTIFACT_EMPTY, strlen(ARTIFACT_EMPTY)),
                                 strlen(ARTIFACT_EMPTY)};
    struct error failure = ERROR_INIT;
    int r = blob_find(repository, attempt, ACCESS_PUSH, &empty, &failure);

    /* The upload gives the better reason for a missing right, and mends a blob without bytes. */
    if (r == -ENOENT || r == -EACCES || error_is(&failure, "store-answer")) {
        error_done(&failure);
        return blob_upload(repository, attempt, &empty, ARTIFACT_EMPTY, error);
    }
    if (r < 0)
        error_move(error, &failure);
    return r;
}

static int tag_exists_error(const struct attempt *attempt, struct error *error)
{
    return error_set(error, "store-tag-exists", EEXIST, "The tag %s exists", attempt->tag);
}

/* Few registries obey If-None-Match. This finds all but a writer of the same moment. */
static int check_tag_is_free(struct repository *repository, struct attempt *attempt,
                             struct error *error)
{
    const struct call call = {
        .method = "HEAD", .access = ACCESS_PUSH, .headers = {ACCEPT_MANIFESTS}};
    CLEANUP(reply_done) struct reply reply = REPLY_INIT;
    int r = call_manifest(repository, attempt, call, attempt->tag, &reply, error);

    if (r < 0 || reply.answer.status == 404)
        return r;
    if (answer_is_success(&reply.answer))
        return tag_exists_error(attempt, error);
    return repository_fail(repository, attempt, &reply, error);
}

static bool is_deleted(const struct reply *reply)
{
    return answer_is_success(&reply->answer) || reply->answer.status == 404;
}

/* A PUT to a tag has no digest that the registry could check. So it publishes a document that has
 * changed on its way, and only its answer shows that. */
static int check_stored_manifest(struct repository *repository, struct attempt *attempt,
                                 const struct wire_answer *answer, struct error *error)
{
    const struct call call = {.method = "DELETE", .access = ACCESS_DELETE};
    const char *announced = wire_header(answer, "Docker-Content-Digest");
    struct sha256 sent = sha256_of(attempt->document, strlen(attempt->document)), stored;
    CLEANUP(reply_done) struct reply reply = REPLY_INIT;

    if (!announced || !text_starts_with(announced, "sha256:") ||
        sha256_from_hex(announced + strlen("sha256:"), &stored) < 0 || sha256_equal(&sent, &stored))
        return 0;
    if (call_manifest(repository, attempt, call, announced, &reply, NULL) < 0 ||
        !is_deleted(&reply))
        return error_set(error, "snapshot-damaged", EBADMSG,
                         "The registry has received other bytes for the tag %s, which could not "
                         "be deleted",
                         attempt->tag);
    return error_set(error, "store-answer", EPROTO, "The registry has received other bytes");
}

static int send_manifest(struct repository *repository, struct attempt *attempt,
                         struct error *error)
{
    json_auto_t *document = json_loads(attempt->document, 0, NULL);
    const bool is_index = text_equal(json_member_text(document, "mediaType"), INDEX_TYPE);
    const struct call call = {
        .method = "PUT",
        .access = ACCESS_PUSH,
        .headers = {is_index ? "Content-Type: " INDEX_TYPE : "Content-Type: " MANIFEST_TYPE,
                    attempt->exclusive ? "If-None-Match: *" : NULL},
        .body = attempt->document};
    CLEANUP(reply_done) struct reply reply = REPLY_INIT;
    int r = call_manifest(repository, attempt, call, attempt->tag, &reply, error);

    if (r < 0)
        return r;
    if (answer_is_success(&reply.answer))
        return check_stored_manifest(repository, attempt, &reply.answer, error);
    if (attempt->exclusive && reply.answer.status == 412)
        return tag_exists_error(attempt, error);
    if (answer_has_code(&reply.answer, "MANIFEST_BLOB_UNKNOWN") ||
        answer_has_code(&reply.answer, "BLOB_UNKNOWN"))
        return error_set(error, "store-not-found", ENOENT,
                         "The registry lacks a blob that the manifest needs");
    return repository_fail(repository, attempt, &reply, error);
}

int registry_put_tag(struct repository *repository, struct attempt *attempt,
                     atomic_bool *has_empty_blob, struct error *error)
{
    int r = atomic_load(has_empty_blob) ? 0 : ensure_empty_blob(repository, attempt, error);

    if (r < 0)
        return r;
    atomic_store(has_empty_blob, true);
    r = attempt->exclusive ? check_tag_is_free(repository, attempt, error) : 0;
    if (r == 0)
        r = send_manifest(repository, attempt, error);
    /* The registry may have collected it since. distribution also misses a blob at the moment when
     * another client uploads it again. */
    if (r == -ENOENT) {
        atomic_store(has_empty_blob, false);
        attempt_repeat(attempt);
    }
    return r;
}

/* distribution 2.8 deletes only by digest. Google's registries refuse that while a tag is left. */
int registry_delete_tag(struct repository *repository, struct attempt *attempt, struct error *error)
{
    const struct call call = {.method = "DELETE", .access = ACCESS_DELETE};
    CLEANUP(reply_done) struct reply reply = REPLY_INIT, other = REPLY_INIT;
    CLEANUP(free_ptr) char *digest = NULL;
    int r = fetch_manifest(repository, attempt, &reply, error);

    if (r < 0)
        return r;
    digest = digest_of_body(&reply.answer);
    r = call_manifest(repository, attempt, call, digest, &reply, error);
    if (r < 0 || is_deleted(&reply))
        return r;
    if (reply.answer.status == 400 || reply.answer.status == 405 || reply.answer.status == 409) {
        r = call_manifest(repository, attempt, call, attempt->tag, &other, error);
        if (r < 0)
            return r;
        if (answer_is_temporary(&other.answer))
            return repository_fail(repository, attempt, &other, error);
    }
    if (!answer_is_success(&other.answer))
        return repository_fail(repository, attempt, &reply, error);
    /* The tag is gone, whatever becomes of its manifest. */
    (void)call_manifest(repository, attempt, call, digest, &reply, NULL);
    return 0;
}

struct tag_listing {
    json_t *seen; /* as a set: pages may overlap */
    struct buffer lines;
    char *next; /* the URL of the next page */
};

static void tag_listing_done(struct tag_listing *listing)
{
    json_decref(listing->seen);
    buffer_done(&listing->lines);
    free(listing->next);
}

static int add_tags(struct tag_listing *listing, const json_t *tags, const char *prefix,
                    struct error *error)
{
    for (size_t i = 0; i < json_array_size(tags); i++) {
        const char *tag = json_string_value(json_array_get(tags, i));

        if (!tag || !*tag || tag[strspn(tag, TAG_CHARACTERS)] || strlen(tag) > TAG_LENGTH_MAXIMUM)
            return error_set(error, "store-answer", EPROTO, "The list has an invalid tag");
        if (json_object_get(listing->seen, tag))
            continue;
        if (json_object_size(listing->seen) == TAGS_MAXIMUM ||
            json_object_set_new(listing->seen, tag, json_null()) < 0 ||
            (text_starts_with(tag, prefix) && buffer_printf(&listing->lines, "%s 0 0\n", tag) < 0))
            return error_set(error, "store-refused", EFBIG, "The repository has too many tags");
    }
    return 0;
}

static int read_tag_page(struct tag_listing *listing, const struct reply *reply, const char *prefix,
                         struct error *error)
{
    json_auto_t *root = json_loadb(reply->answer.body, reply->answer.length, 0, NULL);
    const json_t *tags = json_object_get(root, "tags");
    const char *link = wire_header(&reply->answer, "Link");
    CLEANUP(free_ptr) char *target = link ? reference_next_page(link) : NULL;
    size_t before = json_object_size(listing->seen);
    int r;

    if (!json_is_array(tags) && !json_is_null(tags))
        return error_set(error, "store-answer", EPROTO, "The list of tags is malformed");
    r = add_tags(listing, tags, prefix, error);
    if (r < 0)
        return r;
    /* The header Link is optional, so a full page may have a successor. */
    if (!target && json_array_size(tags) == PAGE_TAGS && json_object_size(listing->seen) > before)
        target = text_format("?n=%d&last=%s", PAGE_TAGS,
                             json_string_value(json_array_get(tags, PAGE_TAGS - 1)));
    free(listing->next);
    listing->next = target ? reference_resolve(reply->url, target) : NULL;
    if (target && (!listing->next || text_equal(listing->next, reply->url)))
        return error_set(error, "store-answer", EPROTO, "The link to the next page is invalid");
    return 0;
}

/* Registries do not agree on the order of tags, so a prefix can't save a page. */
int registry_list_tags(struct repository *repository, struct attempt *attempt, struct error *error)
{
    CLEANUP(tag_listing_done)
    struct tag_listing listing = {.seen = json_object(), .lines = BUFFER_INIT(LISTING_MAXIMUM)};
    CLEANUP(reply_done) struct reply reply = REPLY_INIT;
    CLEANUP(free_ptr) char *path = text_format("tags/list?n=%d", PAGE_TAGS);

    for (unsigned page = 0; page == 0 || listing.next; page++) {
        const struct call call = {.method = "GET", .path = path, .url = listing.next};
        int r = repository_call(repository, attempt, &call, &reply, error);

        if (r < 0 || (page == 0 && reply.answer.status == 404))
            return r;
        if (page == PAGES_MAXIMUM || reply.answer.status == 404)
            return error_set(error, "store-answer", EPROTO, "The list of tags has no last page");
        if (reply.answer.status != 200)
            return repository_fail(repository, attempt, &reply, error);
        r = read_tag_page(&listing, &reply, attempt->tag ? attempt->tag : "", error);
        if (r < 0)
            return r;
        /* A long list is no stall. */
        if (listing.next && !attempt_wait(attempt, attempt->failures == 0))
            return -ECANCELED;
    }
    if (listing.lines.length)
        (void)attempt_deliver(attempt, listing.lines.data, listing.lines.length);
    return 0;
}
