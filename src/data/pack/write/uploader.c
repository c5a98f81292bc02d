/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/uploader.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/statvfs.h>

#include "base/basic/array.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "data/copy/thread-pool.h"
#include "data/pack/write/naming.h"

enum {
    REQUESTS_MAXIMUM = 256, /* a pack on its way has up to two descriptors */
    ENCODERS_PER_CACHE_WRITER = 4,
    READERS = 32,             /* each waits for one connection */
    BATCH_WAIT_USEC = 250000, /* for more packs, while the store has nothing to do */
};

enum upload_kind { UPLOAD_PACK, UPLOAD_LAYER, UPLOAD_SHARED /* is only looked up */ };

/* An object on its way to the store. */
struct upload_job {
    struct pool_job job;
    enum upload_kind kind;
    struct pending_pack pending; /* only its object and its position, unless it is a new pack */
    enum compression compression;
    bool salted;
    bool replaces; /* a copy that the store has, and does not deliver */
    struct spool_file *spool;
    bool is_encoded;            /* so its job is to name it, and the rest of its batch */
    struct upload_job *batched; /* the next of these */
    unsigned users;             /* of a new pack: its upload, and the cache */
    struct upload_body body;
    struct transfer_request request;
    struct pool_job reading;            /* of the copy in the store */
    struct sha256_state *stored_digest; /* of that copy, during the job and after it */
    unsigned wrong_reads;
};

struct uploader {
    const struct pipeline_setup *setup;
    struct pack_encoding encoding;
    struct pack_plan *plan;
    struct transfer_channel *channel;
    struct thread_pool *encoders, *cache_writers;
    struct thread_pool *readers; /* NULL until the store is distrusted with a pack */
    int event;
    struct spool spool;
    unsigned threads, requests, confirming;
    unsigned unnamed;         /* packs at any step before their lookup */
    struct upload_job *batch; /* those that are encoded, and wait for others */
    unsigned batch_count;
    uint64_t batch_usec;  /* since when */
    size_t batched_count; /* of the packs of all earlier batches */
    bool expects_end;
    unsigned spooled_caching; /* packs that have a file of the spool, and wait for the cache */
    size_t asked;             /* of the packs that the plan wants */
    bool cache_is_urgent;
    bool store_is_behind; /* the encoders have had to wait for it since the last pack began */
    struct upload_job **uploads;
    size_t count;
    json_t *requested; /* the digests of new packs */
};

#define UPLOAD_OF(pointer, member) \
    ((struct upload_job *)(void *)((char *)(pointer)-offsetof(struct upload_job, member)))

static void name_batch(struct upload_job *first, int directory)
{
    struct pending_pack *packs[SHA256_LANES];
    size_t count = 0;

    for (struct upload_job *pack = first; pack; pack = pack->batched)
        packs[count++] = &pack->pending;
    first->request.result = naming_digest_packs(packs, count, directory, &first->request.error);
}

static void run_encode_job(void *context, struct pool_job *job)
{
    struct pack_encoding encoding = ((const struct uploader *)context)->encoding;
    struct upload_job *pack = UPLOAD_OF(job, job);

    if (pack->is_encoded) {
        name_batch(pack, encoding.directory);
        return;
    }
    encoding.compression = pack->compression;
    encoding.salted = pack->salted;
    pack->request.result =
        pending_pack_encode(&pack->pending, &encoding, pack->spool, &pack->request.error);
}

static void run_cache_job(void *context, struct pool_job *job)
{
    const struct pipeline_setup *setup = ((const struct uploader *)context)->setup;
    const struct upload_job *pack = UPLOAD_OF(job, job);
    CLEANUP(upload_body_done) struct upload_body body = UPLOAD_BODY_INIT;

    if (pending_pack_open(&pack->pending, setup->directory, &body, NULL) == 0)
        cache_add_pack(setup->cache, &pack->pending.object, body.segments, body.count);
    else
        cache_miss_pack(setup->cache);
}

int uploader_start(const struct pipeline_setup *setup, struct pack_plan *plan, int event,
                   struct uploader **ret_uploader, struct error *error)
{
    const unsigned threads = setup->budget.threads;
    struct uploader *uploader = *ret_uploader = allocate(sizeof *uploader);
    int r;

    *uploader = (struct uploader){.setup = setup,
                                  .encoding = {.directory = setup->directory, .key = setup->key},
                                  .plan = plan,
                                  .event = event,
                                  .spool = spool_for_threads(threads, setup->budget.spool),
                                  .threads = threads,
                                  .requested = json_object()};
    r = transfer_channel_new(setup->transfer, &uploader->channel, error);
    if (r == 0)
        r = thread_pool_start(threads, setup->idle, event, run_encode_job, uploader,
                              &uploader->encoders, error);
    return r < 0 ? r
                 : thread_pool_start(threads / ENCODERS_PER_CACHE_WRITER + 1, true, event,
                                     run_cache_job, uploader, &uploader->cache_writers, error);
}

void uploader_raise_priority(struct uploader *uploader)
{
    thread_pool_raise_priority(uploader->encoders);
}

/* NULL: memory is exhausted. */
static struct upload_job *add_upload(struct uploader *uploader, enum upload_kind kind)
{
    struct upload_job *upload;

    if (ARRAY_GROW(uploader->uploads, uploader->count) < 0)
        return NULL;
    upload = allocate(sizeof *upload);
    *upload = (struct upload_job){.kind = kind, .body = UPLOAD_BODY_INIT};
    return uploader->uploads[uploader->count++] = upload;
}

static int report_too_many(struct error *error)
{
    return error_set(error, "out-of-memory", ENOMEM, "Too many packs in a snapshot");
}

static void release_upload(struct uploader *uploader, struct upload_job *upload)
{
    spool_return(&uploader->spool, STEAL_PTR(upload->spool));
    upload_body_done(&upload->body);
    pending_pack_done(&upload->pending);
    error_done(&upload->request.error);
    sha256_free(STEAL_PTR(upload->stored_digest));
}

static void end_use_of_pack(struct uploader *uploader, struct upload_job *pack)
{
    if (--pack->users == 0)
        release_upload(uploader, pack);
}

static void submit_upload(struct uploader *uploader, struct upload_job *upload,
                          enum transfer_verb verb)
{
    upload->request = (struct transfer_request){.verb = verb,
                                                .object = upload->pending.object,
                                                .segments = upload->body.segments,
                                                .segment_count = upload->body.count};
    uploader->requests++;
    transfer_submit(uploader->channel, &upload->request);
}

/* While the store is what limits, the processors have time to save more bytes. Only the packs of a
 * stream may depend on timing: a copy that is repeated has to find its own again. */
static enum compression choose_compression(struct uploader *uploader,
                                           const struct pending_pack *pending)
{
    const bool has_time = uploader->store_is_behind && pending->streamed;

    uploader->store_is_behind = false;
    return uploader->setup->compression == COMPRESSION_AUTO && has_time
               ? COMPRESSION_AUTO_DENSE
               : uploader->setup->compression;
}

static int start_encoding(struct uploader *uploader, struct error *error)
{
    const struct pending_pack *pending;

    while (thread_pool_load(uploader->encoders) < 2 * uploader->threads &&
           uploader->unnamed + uploader->requests < REQUESTS_MAXIMUM &&
           (pending = plan_next_pack(uploader->plan))) {
        struct spool_file *file = NULL;
        struct upload_job *pack;
        int r = spool_take(&uploader->spool, pending_pack_spool_bytes(pending), &file, error);

        if (r <= 0) {
            uploader->store_is_behind |= thread_pool_load(uploader->encoders) < uploader->threads;
            return r;
        }
        pack = add_upload(uploader, UPLOAD_PACK);
        if (!pack) {
            spool_return(&uploader->spool, file);
            return report_too_many(error);
        }
        pack->compression = choose_compression(uploader, pending);
        /* The same chunks would give the same pack as one that is archived. */
        pack->salted = !uploader->setup->search || uploader->plan->index.has_refusals;
        pack->pending = plan_take_pack(uploader->plan);
        pack->spool = file;
        uploader->unnamed++;
        thread_pool_add(uploader->encoders, &pack->job);
    }
    return 0;
}

/* The cache gets only the processor time that the upload leaves, until its packs fill the spool.
 * One that is still too slow misses packs, and does not delay the upload. */
static void pass_to_cache(struct uploader *uploader, struct upload_job *pack)
{
    const unsigned capacity = spool_capacity(&uploader->spool);

    if (!uploader->setup->cache ||
        (pack->pending.spooled > 0 && uploader->spooled_caching > capacity / 2)) {
        cache_miss_pack(uploader->setup->cache);
        return;
    }
    pack->users++;
    uploader->spooled_caching += pack->pending.spooled > 0;
    thread_pool_add(uploader->cache_writers, &pack->job);
    if (!uploader->setup->idle && !uploader->cache_is_urgent &&
        uploader->spooled_caching > capacity / 8) {
        uploader->cache_is_urgent = true;
        thread_pool_raise_priority(uploader->cache_writers);
    }
}

static void look_up_named(struct uploader *uploader, struct upload_job *pack)
{
    const struct pending_pack *pending = &pack->pending;
    const struct sha256_hex hex = sha256_to_hex(&pending->object.digest);
    const bool needed = !json_object_get(uploader->requested, hex.text);
    const uint64_t bytes = needed ? pending->object.bytes : 0;

    plan_record_name(uploader->plan, pending);
    uploader->unnamed--;
    atomic_fetch_add(uploader->setup->skipped,
                     pending->covered > bytes ? pending->covered - bytes : 0);
    if (!needed) {
        release_upload(uploader, pack);
        return;
    }
    if (pending->spooled == 0)
        spool_return(&uploader->spool, STEAL_PTR(pack->spool));
    (void)json_object_set(uploader->requested, hex.text, json_true());
    pack->users = 1;
    submit_upload(uploader, pack, TRANSFER_OBJECT_HEAD);
    pass_to_cache(uploader, pack);
}

static void start_naming(struct uploader *uploader)
{
    uploader->batched_count += uploader->batch_count;
    uploader->batch_count = 0;
    thread_pool_add(uploader->encoders, &STEAL_PTR(uploader->batch)->job);
}

static bool is_batch_full(const struct uploader *uploader)
{
    return uploader->batch_count >=
           naming_batch_size(uploader->batched_count, spool_capacity(&uploader->spool));
}

/* A source pauses between the parts of its snapshot. */
static bool is_batch_due(const struct uploader *uploader)
{
    return is_batch_full(uploader) || (uploader->expects_end && !plan_next_pack(uploader->plan)) ||
           (uploader->requests == 0 && thread_pool_load(uploader->encoders) == 0 &&
            clock_now_usec() > uploader->batch_usec + BATCH_WAIT_USEC);
}

static void add_to_batch(struct uploader *uploader, struct upload_job *pack)
{
    plan_record_pack(uploader->plan, &pack->pending);
    pack->is_encoded = true;
    pack->batched = uploader->batch;
    uploader->batch = pack;
    if (uploader->batch_count++ == 0)
        uploader->batch_usec = clock_now_usec();
    if (is_batch_full(uploader))
        start_naming(uploader);
}

static int take_from_encoders(struct uploader *uploader, struct error *error)
{
    for (struct pool_job *job; (job = thread_pool_take(uploader->encoders));) {
        struct upload_job *pack = UPLOAD_OF(job, job);

        if (pack->request.result < 0) {
            error_move(error, &pack->request.error);
            return pack->request.result;
        }
        if (!pack->is_encoded) {
            add_to_batch(uploader, pack);
            continue;
        }
        for (; pack; pack = pack->batched)
            look_up_named(uploader, pack);
    }
    return 0;
}

void uploader_expect_end(struct uploader *uploader)
{
    uploader->expects_end = true;
}

static bool take_cached(struct uploader *uploader)
{
    struct pool_job *job = thread_pool_take(uploader->cache_writers);
    struct upload_job *pack;

    if (!job)
        return false;
    pack = UPLOAD_OF(job, job);
    uploader->spooled_caching -= pack->pending.spooled > 0;
    end_use_of_pack(uploader, pack);
    return true;
}

static int look_up_wanted(struct uploader *uploader, struct error *error)
{
    const struct pack_plan *plan = uploader->plan;

    for (; uploader->asked < plan->wanted_count; uploader->asked++) {
        struct upload_job *upload = add_upload(uploader, UPLOAD_SHARED);

        if (!upload)
            return report_too_many(error);
        upload->pending.pack = plan->wanted[uploader->asked];
        upload->pending.object = plan->index.packs[upload->pending.pack].object;
        uploader->confirming++;
        submit_upload(uploader, upload, TRANSFER_OBJECT_HEAD);
    }
    return 0;
}

static void record_shared_pack(struct uploader *uploader, const struct upload_job *upload,
                               enum pack_state state)
{
    uploader->plan->index.packs[upload->pending.pack].state = state;
    uploader->confirming--;
}

static int upload_missing(struct uploader *uploader, struct upload_job *upload, struct error *error)
{
    int r;

    error_done(&upload->request.error);
    if (upload->kind == UPLOAD_SHARED) {
        record_shared_pack(uploader, upload, PACK_MISSING);
        return 0;
    }
    r = pending_pack_open(&upload->pending, uploader->setup->directory, &upload->body, error);
    if (r == 0)
        submit_upload(uploader, upload, TRANSFER_OBJECT_PUT);
    return r;
}

static void digest_stored_bytes(struct transfer_request *request, uint64_t offset, const void *data,
                                size_t length)
{
    (void)offset;
    sha256_update(UPLOAD_OF(request, request)->stored_digest, data, length);
}

static void run_read_job(void *context, struct pool_job *job)
{
    const struct uploader *uploader = context;
    struct transfer_request *request = &UPLOAD_OF(job, reading)->request;
    CLEANUP(free_transfer_channel) struct transfer_channel *channel = NULL;

    request->result = transfer_channel_new(uploader->setup->transfer, &channel, &request->error);
    if (request->result < 0)
        return;
    transfer_submit(channel, request);
    while (!transfer_complete(channel, -1)) {
    }
}

/* A thread does it, because one processor could not hash what a fast link brings. */
static int read_stored_pack(struct uploader *uploader, struct upload_job *upload,
                            struct error *error)
{
    const struct object *object = &upload->pending.object;
    int r = uploader->readers ? 0
                              : thread_pool_start(READERS, false, uploader->event, run_read_job,
                                                  uploader, &uploader->readers, error);

    if (r < 0)
        return r;
    upload->stored_digest = sha256_begin();
    upload->request = transfer_get_request(object, 0, object->bytes, 1, digest_stored_bytes);
    uploader->requests++;
    thread_pool_add(uploader->readers, &upload->reading);
    return 0;
}

static bool has_read_other_bytes(struct upload_job *upload)
{
    CLEANUP(free_sha256) struct sha256_state *state = STEAL_PTR(upload->stored_digest);
    struct sha256 digest;

    if (!state || upload->request.result < 0)
        return false;
    digest = sha256_finish(state);
    return !sha256_equal(&digest, &upload->pending.object.digest);
}

/* Bytes may be damaged on their way, so a pack is read several times. One that stays wrong is sent
 * and then read again, because a registry does not replace a blob that it has. */
static int handle_wrong_read(struct uploader *uploader, struct upload_job *upload,
                             struct error *error)
{
    if (++upload->wrong_reads % TRANSFER_GET_ATTEMPTS != 0)
        return read_stored_pack(uploader, upload, error);
    if (upload->wrong_reads == TRANSFER_GET_ATTEMPTS)
        return upload_missing(uploader, upload, error);
    return error_set(error, "snapshot-damaged", EBADMSG,
                     "The store has a damaged copy of the object %s, and does not replace it. Try "
                     "again with --no-share",
                     sha256_to_hex(&upload->pending.object.digest).text);
}

/* The store refuses to read or to replace a pack that an earlier snapshot has left there. Its
 * chunks go into other packs. Where it is too late for that, it is sent again. */
static int handle_refused_pack(struct uploader *uploader, struct upload_job *upload,
                               struct error *error)
{
    uploader->plan->index.has_refusals = true;
    if (upload->replaces)
        return error_set(error, "store-not-found", ENOENT,
                         "The store neither delivers nor replaces the object %s. Try again with "
                         "--no-share: %s",
                         sha256_to_hex(&upload->pending.object.digest).text,
                         upload->request.error.message);
    upload->replaces = true;
    return upload_missing(uploader, upload, error);
}

/* A new pack with a salt can't be in the store, and the right to write is not one of an object. */
static bool is_earlier_pack_refused(const struct upload_job *upload)
{
    const struct transfer_request *request = &upload->request;

    if (request->verb == TRANSFER_OBJECT_PUT)
        return upload->replaces && error_is(&request->error, "store-refused");
    return !upload->salted && transfer_error_is_refusal(&request->error);
}

static int continue_upload(struct uploader *uploader, struct upload_job *upload,
                           struct error *error)
{
    struct transfer_request *request = &upload->request;
    const bool sent = request->verb == TRANSFER_OBJECT_PUT;

    upload_body_done(&upload->body);
    if (has_read_other_bytes(upload))
        return handle_wrong_read(uploader, upload, error);
    if (!sent && !upload->replaces && upload->wrong_reads < TRANSFER_GET_ATTEMPTS &&
        (request->result == -ENOENT || error_is(&request->error, "snapshot-damaged")))
        return upload_missing(uploader, upload, error);
    if (is_earlier_pack_refused(upload))
        return handle_refused_pack(uploader, upload, error);
    if (request->result < 0) {
        error_move(error, &request->error);
        return request->result;
    }
    if (sent && upload->replaces) { /* a new blob may inherit the tier of the old one */
        submit_upload(uploader, upload, TRANSFER_OBJECT_HEAD);
        return 0;
    }
    if (sent ? upload->wrong_reads > 0
             : request->verb == TRANSFER_OBJECT_HEAD && uploader->setup->distrusts)
        return read_stored_pack(uploader, upload, error);
    if (upload->kind == UPLOAD_SHARED)
        record_shared_pack(uploader, upload, PACK_SHARED);
    if (upload->kind != UPLOAD_PACK)
        return 0;
    if (!sent && !upload->replaces && upload->wrong_reads < TRANSFER_GET_ATTEMPTS)
        atomic_fetch_add(uploader->setup->skipped, upload->pending.object.bytes);
    end_use_of_pack(uploader, upload);
    return 0;
}

int uploader_advance(struct uploader *uploader, struct error *error)
{
    int r;

    while (take_cached(uploader)) {
    }
    r = take_from_encoders(uploader, error);
    if (r < 0)
        return r;
    for (struct pool_job *job; uploader->readers && (job = thread_pool_take(uploader->readers));) {
        uploader->requests--;
        r = continue_upload(uploader, UPLOAD_OF(job, reading), error);
        if (r < 0)
            return r;
    }
    r = look_up_wanted(uploader, error);
    if (r == 0)
        r = start_encoding(uploader, error);
    if (r == 0 && uploader->batch && is_batch_due(uploader))
        start_naming(uploader);
    return r;
}

/* Returns whether `fd` is readable. The event is reset before the caller looks at the pools, so a
 * job that it misses ends the next wait. */
static bool await_activity(const struct uploader *uploader, int fd, int timeout_msec)
{
    struct pollfd items[] = {
        {.fd = fd, .events = POLLIN},
        {.fd = uploader->event, .events = POLLIN},
        {.fd = uploader->requests ? transfer_channel_fd(uploader->channel) : -1, .events = POLLIN}};

    if (poll(items, 3, timeout_msec) > 0 && items[1].revents)
        (void)eventfd_read(uploader->event, &(eventfd_t){0});
    return items[0].revents != 0;
}

int uploader_wait(struct uploader *uploader, int fd, int timeout_msec, struct error *error)
{
    struct transfer_request *request;
    bool answered = false;
    int r = 0;

    while (r == 0 && uploader->requests > 0 &&
           (request = transfer_complete(uploader->channel, 0))) {
        answered = true;
        uploader->requests--;
        r = continue_upload(uploader, UPLOAD_OF(request, request), error);
    }
    if (!answered)
        (void)await_activity(uploader, fd, timeout_msec);
    return r;
}

int uploader_put_layer(struct uploader *uploader, const char *layer, const void *data,
                       size_t length, struct object *ret_object, struct error *error)
{
    const struct data_key *key = uploader->setup->key;
    CLEANUP(free_ptr) void *encrypted = key ? malloc(length + CIPHER_OVERHEAD_BYTES) : NULL;
    struct upload_job *upload = add_upload(uploader, UPLOAD_LAYER);
    int r;

    if (!upload || (key && !encrypted))
        return error_set(error, "out-of-memory", ENOMEM, "No memory to send a snapshot");
    if (key) {
        cipher_encrypt_object(key, layer, data, length, encrypted);
        data = encrypted;
        length += CIPHER_OVERHEAD_BYTES;
    }
    r = upload_body_from(data, length, &upload->body, error);
    if (r < 0)
        return r;
    *ret_object = upload->pending.object = (struct object){sha256_of(data, length), length};
    submit_upload(uploader, upload, TRANSFER_OBJECT_PUT);
    return 0;
}

struct uploader_load uploader_load(const struct uploader *uploader)
{
    return (struct uploader_load){.working = thread_pool_load(uploader->encoders),
                                  .unnamed = uploader->unnamed,
                                  .requests = uploader->requests,
                                  .confirming = uploader->confirming};
}

void uploader_await_cache(struct uploader *uploader, int fd)
{
    thread_pool_raise_priority(uploader->cache_writers);
    while (thread_pool_load(uploader->cache_writers) > 0) {
        if (!take_cached(uploader) && await_activity(uploader, fd, -1))
            return;
    }
}

void uploader_free(struct uploader *uploader)
{
    if (!uploader)
        return;
    transfer_channel_free(uploader->channel);
    thread_pool_free(uploader->encoders);
    thread_pool_free(uploader->readers);
    thread_pool_free(uploader->cache_writers);
    for (size_t i = 0; i < uploader->count; i++) {
        release_upload(uploader, uploader->uploads[i]);
        free(uploader->uploads[i]);
    }
    free(uploader->uploads);
    spool_done(&uploader->spool);
    json_decref(uploader->requested);
    free(uploader);
}
