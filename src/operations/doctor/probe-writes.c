/* SPDX-License-Identifier: Apache-2.0 */
/* Writes to an object store. A small tag comes first: if that can't be deleted, nothing else has to
 * stay. */
#include <string.h>
#include <sys/mman.h>

#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/format/chunks.h"
#include "data/store/object.h"
#include "operations/doctor/probe.h"

enum { WRITERS = 4, GRACE_SECONDS = 20 };

static bool is_registry_probe(const struct probe *probe)
{
    return probe->location.kind == LOCATION_OCI;
}

struct probe_tag {
    char *name, *document;
};

static struct probe_tag probe_tag_new(const struct probe *probe)
{
    const struct artifact artifact = {
        .kind = KIND_PROBE, .token = artifact_token_new(), .date = transfer_date(probe->transfer)};

    return (struct probe_tag){text_format(PROBE_PREFIX "%s", artifact.token.text),
                              artifact_format(&artifact)};
}

static void probe_tag_done(struct probe_tag *tag)
{
    free(tag->name);
    free(tag->document);
}

/* Also after an interruption. */
static bool remove_probe_tag(struct probe *probe, const struct probe_tag *tag)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;
    CLEANUP(free_ptr)
    char *what = text_format("Could not delete the tag %s, which stays", tag->name);
    int r;

    transfer_set_grace(probe->transfer, GRACE_SECONDS);
    r = transfer_delete_tag(probe->transfer, tag->name, &error);
    transfer_set_grace(probe->transfer, 0);
    if (r < 0)
        probe_report(probe, "store-delete", FINDING_WARNING, what, &error);
    return r == 0;
}

/* Each has its own process, because one transfer writes to a tag in order. */
struct rival {
    struct transfer *transfer;
    struct transfer_channel *channel;
    struct transfer_request request;
};

struct race {
    struct rival rivals[WRITERS];
};

static void race_done(struct race *race)
{
    for (size_t i = 0; i < WRITERS; i++) {
        free_transfer_channel(&race->rivals[i].channel);
        transfer_free(race->rivals[i].transfer);
        error_done(&race->rivals[i].request.error);
    }
}

/* Starts the request in all rivals, and waits for all, also after an interruption: a late write
 * would outlast the deletion. */
static void run_rivals(struct race *race, struct transfer_request request)
{
    for (size_t i = 0; i < WRITERS; i++) {
        struct rival *rival = &race->rivals[i];

        error_done(&rival->request.error);
        rival->request = request;
        transfer_submit(rival->channel, &rival->request);
    }
    for (size_t i = 0; i < WRITERS; i++) {
        while (!transfer_complete(race->rivals[i].channel, -1))
            continue;
    }
}

static int prepare_race(const struct probe *probe, struct race *race, struct error *error)
{
    for (size_t i = 0; i < WRITERS; i++) {
        struct rival *rival = &race->rivals[i];
        int r = transfer_start(&probe->location, NULL, &rival->transfer, error);

        if (r == 0)
            r = transfer_channel_new(rival->transfer, &rival->channel, error);
        if (r < 0)
            return r;
    }
    /* Any request opens the connection, and fetches the credentials. */
    run_rivals(race, (struct transfer_request){.verb = TRANSFER_OBJECT_HEAD, .object.bytes = 1});
    return 0;
}

/* Returns the number of writers that have succeeded. */
static int race_for_tag(const struct probe *probe, const struct probe_tag *tag, struct error *error)
{
    CLEANUP(race_done) struct race race = {0};
    CLEANUP(close_fd) int fd = memfd_create("document", MFD_CLOEXEC);
    const struct transfer_segment segment = {fd, 0, strlen(tag->document)};
    int winners = 0, r = fd < 0 ? -errno : file_write_all(fd, tag->document, segment.length);

    if (r < 0)
        return error_set(error, "system", r, "Could not create a file in memory");
    r = prepare_race(probe, &race, error);
    if (r < 0)
        return r;
    run_rivals(&race, (struct transfer_request){.verb = TRANSFER_TAG_PUT,
                                                .tag = tag->name,
                                                .exclusive = true,
                                                .segments = &segment,
                                                .segment_count = 1});
    for (size_t i = 0; i < WRITERS; i++) {
        struct transfer_request *request = &race.rivals[i].request;

        if (request->result < 0 && request->result != -EEXIST) {
            error_move(error, &request->error);
            return request->result;
        }
        winners += request->result == 0;
    }
    return winners;
}

static void examine_exclusive_writes(struct probe *probe)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;
    CLEANUP(probe_tag_done) struct probe_tag tag = probe_tag_new(probe);
    int winners = race_for_tag(probe, &tag, &error);

    if (winners < 0)
        probe_report(probe, "store-exclusive", FINDING_WARNING, "Could not write exclusively",
                     &error);
    else if (winners > 1)
        findings_add(probe->findings, "store-exclusive", FINDING_NOTE,
                     "Exclusive writes are not honoured: %d of %d writers of the same name "
                     "succeeded. Stasis works without them",
                     winners, WRITERS);
    else if (is_registry_probe(probe)) /* where a writer looks for the tag first */
        findings_add(probe->findings, "store-exclusive", FINDING_NOTE,
                     "Only one of %d writers of the same name succeeded, but few registries "
                     "guarantee that. Stasis works without it",
                     WRITERS);
    else
        findings_add(probe->findings, "store-exclusive", FINDING_OK,
                     "Only one of %d writers of the same name succeeded", WRITERS);
    (void)remove_probe_tag(probe, &tag);
}

/* Bytes that can't be compressed (xorshift). A registry keeps the blob, so there each run writes
 * the same one. Elsewhere it is new, so that no other run deletes it. */
static void fill_sample(const struct probe *probe, uint64_t *numbers, size_t bytes)
{
    uint64_t state = 88172645463325252u;

    for (size_t i = 0; i < bytes / sizeof state; i++) {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        numbers[i] = state;
    }
    if (!is_registry_probe(probe))
        memcpy(numbers, artifact_token_new().text, sizeof(struct artifact_token));
}

/* Also waits after an interruption: a late write would outlast the deletion. */
static int await_request(const struct probe *probe, struct transfer_request request,
                         struct error *error)
{
    CLEANUP(free_transfer_channel) struct transfer_channel *channel = NULL;
    int r = transfer_channel_new(probe->transfer, &channel, error);

    if (r < 0)
        return r;
    transfer_submit(channel, &request);
    while (!transfer_complete(channel, -1))
        continue;
    error_move(error, &request.error);
    return request.result;
}

static void remove_probe_object(struct probe *probe, const struct object *object)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;
    CLEANUP(free_ptr) char *size = text_bytes(object->bytes), *what = NULL;
    const struct transfer_request request = {.verb = TRANSFER_OBJECT_DELETE, .object = *object};

    if (is_registry_probe(probe)) {
        findings_add(probe->findings, "store-leftover", FINDING_NOTE,
                     "A blob of %s stays until the registry collects its garbage. Further runs "
                     "write the same one",
                     size);
        return;
    }
    if (await_request(probe, request, &error) == 0)
        return;
    what = text_format("Could not delete the object %s (%s), which stays",
                       sha256_to_hex(&object->digest).text, size);
    probe_report(probe, "store-delete", FINDING_WARNING, what, &error);
}

/* Servers and their proxies limit the size and the time of a request. No real pack is all zeros. */
static void write_largest_pack(struct probe *probe)
{
    static const char zeros[64 << 10];
    static const struct transfer_segment segment = {.fd = -1, .length = PACK_BYTES_MAXIMUM};
    CLEANUP(error_done) struct error error = ERROR_INIT;
    CLEANUP(free_sha256) struct sha256_state *state = sha256_begin();
    struct transfer_request request = {
        .verb = TRANSFER_OBJECT_PUT, .segments = &segment, .segment_count = 1};

    for (uint64_t done = 0; done < segment.length; done += sizeof zeros)
        sha256_update(state, zeros, sizeof zeros);
    request.object = (struct object){sha256_finish(state), segment.length};
    if (await_request(probe, request, &error) < 0) {
        probe_report(probe, "store-write", FINDING_FAILURE,
                     "Could not write an object of 256 MiB, as large snapshots have them", &error);
        return;
    }
    findings_add(probe->findings, "store-write", FINDING_OK,
                 "Tags and objects can be written, also the largest, of 256 MiB");
    remove_probe_object(probe, &request.object);
}

static void write_sample(struct probe *probe)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;
    CLEANUP(free_ptr) uint64_t *data = allocate(SAMPLE_BYTES);
    uint64_t start;
    int r;

    fill_sample(probe, data, SAMPLE_BYTES);
    start = clock_now_usec();
    /* An upload that is given up could still arrive, after we have tried to delete it. */
    transfer_set_grace(probe->transfer, 3 * GRACE_SECONDS);
    r = transfer_put_object(probe->transfer, data, SAMPLE_BYTES, &probe->sample, &error);
    transfer_set_grace(probe->transfer, 0);
    if (r < 0) {
        probe_report(probe, "store-write", FINDING_FAILURE, "Could not write an object", &error);
        return;
    }
    probe->speed.write = (double)SAMPLE_BYTES / clock_seconds_since(start);
    if (probe->thorough)
        write_largest_pack(probe);
    else
        findings_add(probe->findings, "store-write", FINDING_OK,
                     "Tags and objects can be written; --speed also tries the largest, of 256 MiB");
}

static void examine_listed_write(struct probe *probe, const struct probe_tag *tag)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;
    CLEANUP(tag_list_done) struct tag_list found = TAG_LIST_INIT;
    int r = tags_list_after(as_object_store(probe->store), tag->name, tag->name, &found, &error);

    /* Another check has reported a listing that fails. */
    if (r == -ESTALE)
        findings_add(probe->findings, "store-stale", FINDING_FAILURE, "%s", error.message);
}

bool probe_writes(struct probe *probe, struct error *refusal)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;
    CLEANUP(probe_tag_done) struct probe_tag tag = probe_tag_new(probe);
    int r;

    transfer_set_grace(probe->transfer, GRACE_SECONDS);
    r = transfer_put_tag(probe->transfer, tag.name, tag.document, false, &error);
    transfer_set_grace(probe->transfer, 0);
    /* "store-credentials": there are none, and the bucket lets anybody list it. */
    if (error_is(&error, "store-denied") || error_is(&error, "store-refused") ||
        error_is(&error, "store-credentials")) {
        error_move(refusal, &error);
        return false;
    }
    if (r < 0) {
        probe_report(probe, "store-write", FINDING_FAILURE, "Could not write a tag", &error);
        return false;
    }
    examine_listed_write(probe, &tag);
    if (remove_probe_tag(probe, &tag)) {
        findings_add(probe->findings, "store-delete", FINDING_OK, "Tags can be deleted");
        examine_exclusive_writes(probe);
    } else if (!is_registry_probe(probe)) {
        findings_add(probe->findings, "store-write", FINDING_OK, "Tags can be written");
        return false;
    }
    write_sample(probe);
    return probe->sample.bytes > 0;
}

void probe_remove_sample(struct probe *probe)
{
    remove_probe_object(probe, &probe->sample);
}
