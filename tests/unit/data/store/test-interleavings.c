/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writers, deleters and collections share a simulated bucket and a few objects. No published or
 * deleted version may ever lack an object, and no version may replace another. When all ids are
 * purged at the same time, nothing stays.
 *
 * usage: test-store-interleavings [SEEDS [FIRST]]
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "data/store/gc.h"
#include "data/store/object.h"
#include "simulated-bucket.h"

#define URL "s3://127.0.0.1:9/simulated"
#define REQUIRE(condition) require_at((condition), #condition, __LINE__)

enum { SEEDS = 100, CONTENTS = 9, WRITERS = 3, COLLECTORS = 2, ROUNDS = 4 };

static uint64_t seed;
static json_t *needs;     /* by the tag of a version or of trash: the set of its digests */
static json_t *tokens;    /* of the versions that exist, by tag */
static json_t *published; /* the set of all manifests that were ever published */
static unsigned manifests, writers;

/* Shows that the runs reach what they are about. */
static struct {
    unsigned published, refused, lost, rechecked, deleted, swept, obstructed;
} seen;

static void require_at(bool condition, const char *text, int line)
{
    if (condition)
        return;
    (void)fprintf(stderr, "seed %" PRIu64 ", line %d: %s\n", seed, line, text);
    abort();
}

/* A slow deleter may write trash for a version that is long gone, which promises nothing. */
static bool is_promise(const struct artifact *artifact)
{
    CLEANUP(free_ptr) char *tag = NULL;

    if (artifact->kind != KIND_TRASH)
        return artifact->kind == KIND_SNAPSHOT;
    tag = text_format("%s.v%s", artifact->id, artifact->version);
    return text_equal(json_string_value(json_object_get(tokens, tag)), artifact->text);
}

static void watch_tag(const char *tag, const char *document)
{
    CLEANUP(artifact_done) struct artifact artifact = ARTIFACT_INIT;
    json_t *digests;

    if (!document) {
        (void)json_object_del(needs, tag);
        (void)json_object_del(tokens, tag);
        return;
    }
    if (text_starts_with(tag, UPLOAD_PREFIX))
        return;
    REQUIRE(artifact_parse(document, strlen(document), &artifact, NULL) == 0);
    if (!is_promise(&artifact))
        return;
    if (artifact.kind == KIND_SNAPSHOT) {
        const char *former = json_string_value(json_object_get(tokens, tag));

        REQUIRE(!former || text_equal(former, artifact.token.text));
        (void)json_object_set_new(tokens, tag, json_string(artifact.token.text));
        (void)json_object_set(published, sha256_to_hex(&artifact.layers->digest).text, json_true());
    }
    digests = json_object();
    for (size_t i = 0; i < artifact.layer_count; i++) {
        struct sha256_hex hex = sha256_to_hex(&artifact.layers[i].digest);

        REQUIRE(json_object_get(bucket.objects, hex.text));
        (void)json_object_set(digests, hex.text, json_true());
    }
    (void)json_object_set_new(needs, tag, digests);
}

static bool is_needed_object(const char *digest)
{
    const char *tag;
    json_t *digests;

    json_object_foreach(needs, tag, digests)
    {
        if (json_object_get(digests, digest))
            return true;
    }
    return false;
}

static void watch_removal(const char *digest)
{
    REQUIRE(!is_needed_object(digest));
    seen.swept += bucket.has_faults;
}

static struct store *open_bucket(void)
{
    struct store *store = NULL;

    REQUIRE(store_open(URL, NULL, &store, NULL) == 0);
    return store;
}

static struct object numbered_object(unsigned number)
{
    return (struct object){sha256_of(&number, sizeof number), 1};
}

struct writing {
    struct transfer *transfer;
    struct snapshot_objects objects;
    unsigned calls;
};

static int send_simulated(void *context, struct snapshot_objects *ret_objects, struct error *error)
{
    struct writing *writing = context;
    int r = 0;

    for (size_t i = 0; r == 0 && i < snapshot_objects_count(&writing->objects); i++)
        r = simulation_send(writing->transfer, snapshot_object_at(&writing->objects, i), error);
    /* Some uploads last much longer than a reservation that is not renewed. */
    if (writing->calls++ == 0 && simulation_random(12) == 0)
        simulation_sleep(simulation_random(1500000));
    if (r == 0)
        *ret_objects = snapshot_objects_copy(&writing->objects);
    return r;
}

static void write_simulated(struct store *store)
{
    struct object pack = numbered_object(simulation_random(CONTENTS));
    struct writing writing = {.objects = {.manifest = numbered_object(CONTENTS + manifests++),
                                          .packs = &pack,
                                          .pack_count = 1}};
    const struct store_contents contents = {.send = send_simulated, .context = &writing};
    CLEANUP(error_done) struct error error = ERROR_INIT;
    bool named = simulation_random(2);
    struct store_upload *upload;
    int r;

    writing.objects.chunks = numbered_object(simulation_random(CONTENTS));
    if (store->ops->begin(store, named ? "named" : "next", named ? "1" : NULL, &upload, NULL) < 0)
        return;
    REQUIRE(store_transfer(store, &writing.transfer, NULL) == 0);
    r = store->ops->publish(upload, &contents, &error);
    seen.rechecked += writing.calls > 1;
    if (r < 0 && simulation_random(2))
        r = store->ops->publish(upload, &contents, &error);
    store->ops->free_upload(upload);
    REQUIRE(r < 0 ||
            json_object_get(published, sha256_to_hex(&writing.objects.manifest.digest).text));
    /* A number that the store has chosen is nobody else's. */
    REQUIRE(r == 0 || named || !error_is(&error, "snapshot-exists"));
    seen.published += r == 0;
    seen.refused += r < 0 && error_is(&error, "snapshot-exists");
    seen.lost += r < 0 && error_is(&error, "store-reservation");
}

/* Writers begin close to each other, and leave time for sweeps in between. */
static void run_writer(void *context)
{
    CLEANUP(free_store) struct store *store = open_bucket();

    (void)context;
    for (int i = 0; i < ROUNDS; i++) {
        simulation_sleep(simulation_random(i == 0 ? 2000 : 200000));
        write_simulated(store);
    }
    writers--;
}

static void run_deleter(void *context)
{
    CLEANUP(free_store) struct store *store = open_bucket();

    for (int i = 0; writers > 0 && i < 10 * ROUNDS; i++) {
        simulation_sleep(simulation_random(40000));
        seen.deleted += store_delete(store, context, NULL) == STORE_FREED_LATER;
    }
}

static void run_collector(void *context)
{
    CLEANUP(free_store) struct store *store = open_bucket();

    (void)context;
    for (int i = 0; writers > 0 && i < 6 * ROUNDS; i++) {
        const struct gc_options options = {.has_grace = true,
                                           .grace = simulation_random(2) * 60,
                                           .purged_id = simulation_random(4) ? NULL : "next",
                                           .purged_version = simulation_random(8)};
        CLEANUP(gc_result_done) struct gc_result result = GC_RESULT_INIT;

        simulation_sleep(simulation_random(i < 3 * ROUNDS ? 60000 : 250000));
        (void)store_gc(store, &options, &result, NULL);
        seen.obstructed += result.note != NULL;
    }
}

/* Whatever has happened, one collection some time later leaves only what versions need. */
static void collect_at_last(void *context)
{
    CLEANUP(gc_result_done) struct gc_result result = GC_RESULT_INIT;
    CLEANUP(free_store) struct store *store = open_bucket();
    const char *name;
    json_t *value;

    (void)context;
    simulation_sleep(UPLOAD_SECONDS * UINT64_C(1000));
    REQUIRE(store_gc(store, &(struct gc_options){.has_grace = true}, &result, NULL) == 0);
    json_object_foreach(bucket.tags, name, value) REQUIRE(name[0] != '_');
    json_object_foreach(bucket.objects, name, value) REQUIRE(is_needed_object(name));
}

static void fill_trash(void *context)
{
    CLEANUP(free_store) struct store *store = open_bucket();

    (void)context;
    for (int i = 0; i < ROUNDS; i++)
        write_simulated(store);
    (void)store_delete(store, "named", NULL);
    (void)store_delete(store, "next", NULL);
    /* The last renewal of a reservation may arrive after its writer has ended. */
    simulation_sleep(UPLOAD_SECONDS * UINT64_C(2000));
}

static void run_purger(void *id)
{
    const struct gc_options options = {.purged_id = id, .purged_version = UINT64_MAX};
    CLEANUP(gc_result_done) struct gc_result result = GC_RESULT_INIT;
    CLEANUP(free_store) struct store *store = open_bucket();

    REQUIRE(store_gc(store, &options, &result, NULL) == 0 && !result.note);
}

static void run_seed(void)
{
    static char named[] = "named", next[] = "next";

    simulation_reset(seed);
    json_object_clear(needs);
    json_object_clear(tokens);
    json_object_clear(published);
    manifests = 0;
    bucket.has_faults = true;
    for (writers = 0; writers < WRITERS; writers++)
        simulation_add(run_writer, NULL);
    for (int i = 0; i < COLLECTORS; i++)
        simulation_add(run_collector, NULL);
    simulation_add(run_deleter, named);
    simulation_add(run_deleter, next);
    simulation_add(run_deleter, next);
    simulation_run();
    bucket.has_faults = false;
    simulation_add(collect_at_last, NULL);
    simulation_run();
    simulation_add(fill_trash, NULL);
    simulation_run();
    simulation_add(run_purger, named);
    simulation_add(run_purger, next);
    simulation_run();
    REQUIRE(json_object_size(bucket.tags) == 0 && json_object_size(bucket.objects) == 0);
}

int main(int argc, char **argv)
{
    uint64_t count = argc > 1 ? strtoull(argv[1], NULL, 10) : SEEDS;
    uint64_t first = argc > 2 ? strtoull(argv[2], NULL, 10) : 1;

    needs = json_object();
    tokens = json_object();
    published = json_object();
    bucket.on_tag = watch_tag;
    bucket.on_removal = watch_removal;
    for (seed = first; seed < first + count; seed++)
        run_seed();
    (void)printf("%u published, %u refused, %u lost their reservation, %u checked again, "
                 "%u deleted, %u objects swept, %u sweeps obstructed\n",
                 seen.published, seen.refused, seen.lost, seen.rechecked, seen.deleted, seen.swept,
                 seen.obstructed);
    REQUIRE(count < SEEDS || (seen.published && seen.refused && seen.lost && seen.rechecked &&
                              seen.deleted && seen.swept && seen.obstructed));
    return 0;
}
