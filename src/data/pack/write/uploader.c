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
#include "base/basic/text.h"
#include "data/copy/thread-pool.h"

enum {
    /* A pack on its way has up to two descriptors, and one that waits for the cache has one. */
    REQUESTS_MAXIMUM = 256,
    CACHING_MAXIMUM = 256,
    ENCODERS_PER_CACHE_WRITER = 4,
};

/* --- the spool --- */

#define SPOOL_BYTES_MAXIMUM ((uint64_t)8 << 30)

enum { MEMORY_BYTES = 128 << 20, FREE_SHARE = 4 };

/* Unnamed files for the encoded packs. They take at most 8 GiB of the scratch directory, and a
 * quarter of its free space. If that is too little, they take 128 MiB of memory instead. One pack
 * always gets room. */
struct spool {
    const char *directory; /* NULL: only memory */
    uint64_t sending;      /* bytes of the packs that the store does not have yet */
    uint64_t caching;      /* of those that only wait for the cache */
    uint64_t limit;        /* for both, as spool_add() has last found it */
};

/* The shards may still grow in the same file system, so this is asked each time. */
static uint64_t measure_disk_limit(const struct spool *spool)
{
    struct statvfs space;

    if (!spool->directory || statvfs(spool->directory, &space) < 0)
        return 0;
    return MIN(((uint64_t)space.f_bavail * space.f_frsize + spool->sending + spool->caching) /
                   FREE_SHARE,
               SPOOL_BYTES_MAXIMUM);
}

static int create_unnamed_file(const char *directory)
{
    CLEANUP(free_ptr) char *path = text_format("%s/.stasis-pack-XXXXXX", directory);
    int fd = open(directory, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);

    if (fd >= 0)
        return fd;
    fd = mkostemp(path, O_CLOEXEC);
    if (fd >= 0)
        (void)unlink(path);
    return fd;
}

/* Returns 1 and an empty file, and adds `bytes` to `sending`. The caller takes them off again. 0:
 * there is no room until it does. "system". */
static int spool_add(struct spool *spool, uint64_t bytes, int *ret_fd, struct error *error)
{
    const uint64_t disk = measure_disk_limit(spool);
    const bool on_disk = disk >= MAX(bytes, MEMORY_BYTES);
    int fd;

    spool->limit = on_disk ? disk : MEMORY_BYTES;
    if (spool->sending > 0 && spool->sending + spool->caching + bytes > spool->limit)
        return 0;
    fd = on_disk ? create_unnamed_file(spool->directory) : -1;
    if (fd < 0 && on_disk)
        spool->directory = NULL;
    if (fd < 0)
        fd = memfd_create("stasis-pack", MFD_CLOEXEC);
    if (fd < 0)
        return error_set(error, "system", errno, "Can't create a file for a pack");
    spool->sending += bytes;
    *ret_fd = fd;
    return 1;
}

/* --- uploads --- */

enum upload_kind { UPLOAD_PACK, UPLOAD_LAYER, UPLOAD_SHARED /* is only looked up */ };

/* An object on its way to the store. */
struct upload_job {
    struct pool_job job;
    enum upload_kind kind;
    struct pending_pack pending; /* only its object and its position, unless it is a new pack */
    int spool;
    struct upload_body body;
    struct transfer_request request;
    struct sha256_state *reading; /* of the copy in the store, while that is read */
    unsigned wrong_reads;
};

struct uploader {
    const struct pipeline_setup *setup;
    struct pack_encoding encoding;
    struct pack_plan *plan;
    struct transfer_channel *channel;
    struct thread_pool *encoders, *cache_writers;
    int event;
    struct spool spool;
    unsigned threads, requests, confirming;
    unsigned spooled_caching; /* packs that have a file of the spool, and wait for the cache */
    bool idle, cache_is_urgent;
    struct upload_job **uploads;
    size_t count;
    json_t *requested; /* the digests of new packs */
};

#define UPLOAD_OF(pointer, member) \
    ((struct upload_job *)(void *)((char *)(pointer)-offsetof(struct upload_job, member)))

static void run_encode_job(void *context, struct pool_job *job)
{
    const struct uploader *uploader = context;
    struct upload_job *pack = UPLOAD_OF(job, job);

    pack->request.result =
        pending_pack_encode(&pack->pending, &uploader->encoding, pack->spool, &pack->request.error);
}

static void run_cache_job(void *context, struct pool_job *job)
{
    const struct pipeline_setup *setup = ((const struct uploader *)context)->setup;
    const struct upload_job *pack = UPLOAD_OF(job, job);
    CLEANUP(upload_body_done) struct upload_body body = UPLOAD_BODY_INIT;

    if (pending_pack_open(&pack->pending, setup->directory, pack->spool, &body, NULL) == 0)
        cache_add_pack(setup->cache, &pack->pending.object, body.segments, body.count);
    else
        cache_miss_pack(setup->cache);
}

int uploader_start(const struct pipeline_setup *setup, struct pack_plan *plan, unsigned threads,
                   int event, struct uploader **ret_uploader, struct error *error)
{
    struct uploader *uploader = *ret_uploader = allocate(sizeof *uploader);
    int r;

    *uploader = (struct uploader){.setup = setup,
                                  .encoding = {.directory = setup->directory,
                                               .key = setup->key,
                                               .compression = setup->compression,
                                               .salted = !setup->search},
                                  .plan = plan,
                                  .event = event,
                                  .spool.directory = setup->scratch,
                                  .threads = threads,
                                  .idle = setup->idle,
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
    uploader->idle = false;
    thread_pool_raise_priority(uploader->encoders);
}

/* NULL: memory is exhausted. */
static struct upload_job *add_upload(struct uploader *uploader, enum upload_kind kind)
{
    struct upload_job *upload;

    if (ARRAY_GROW(uploader->uploads, uploader->count) < 0)
        return NULL;
    upload = allocate(sizeof *upload);
    *upload = (struct upload_job){.kind = kind, .spool = -1, .body = UPLOAD_BODY_INIT};
    return uploader->uploads[uploader->count++] = upload;
}

static int report_too_many(struct error *error)
{
    return error_set(error, "out-of-memory", ENOMEM, "Too many packs in a snapshot");
}

static void release_upload(struct upload_job *upload)
{
    close_fd(&upload->spool);
    upload_body_done(&upload->body);
    pending_pack_done(&upload->pending);
    error_done(&upload->request.error);
    sha256_free(STEAL_PTR(upload->reading));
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

static int start_encoding(struct uploader *uploader, struct error *error)
{
    const struct pending_pack *pending;

    while (thread_pool_load(uploader->encoders) < 2 * uploader->threads &&
           thread_pool_load(uploader->encoders) + uploader->requests < REQUESTS_MAXIMUM &&
           (pending = plan_next_pack(uploader->plan))) {
        CLEANUP(close_fd) int fd = -1;
        struct upload_job *pack;
        int r = spool_add(&uploader->spool, pending->bound, &fd, error);

        if (r <= 0)
            return r;
        pack = add_upload(uploader, UPLOAD_PACK);
        if (!pack)
            return report_too_many(error);
        pack->pending = plan_take_pack(uploader->plan);
        pack->spool = steal_fd(&fd);
        thread_pool_add(uploader->encoders, &pack->job);
    }
    return 0;
}

static void look_up_encoded(struct uploader *uploader, struct upload_job *pack)
{
    const struct pending_pack *pending = &pack->pending;
    const struct sha256_hex hex = sha256_to_hex(&pending->object.digest);
    const bool needed = !uploader->plan->index.packs[pending->pack].dropped &&
                        !json_object_get(uploader->requested, hex.text);
    const uint64_t bytes = needed ? pending->object.bytes : 0;

    plan_record_pack(uploader->plan, pending);
    atomic_fetch_add(uploader->setup->skipped,
                     pending->covered > bytes ? pending->covered - bytes : 0);
    uploader->spool.sending -= pending->bound;
    if (!needed) {
        release_upload(pack);
        return;
    }
    uploader->spool.sending += pending->spooled;
    if (pending->spooled == 0)
        close_fd(&pack->spool);
    (void)json_object_set(uploader->requested, hex.text, json_true());
    submit_upload(uploader, pack, TRANSFER_OBJECT_HEAD);
}

static bool take_cached(struct uploader *uploader)
{
    struct pool_job *job = thread_pool_take(uploader->cache_writers);
    struct upload_job *pack;

    if (!job)
        return false;
    pack = UPLOAD_OF(job, job);
    uploader->spool.caching -= pack->pending.spooled;
    uploader->spooled_caching -= pack->pending.spooled > 0;
    release_upload(pack);
    return true;
}

int uploader_advance(struct uploader *uploader, struct error *error)
{
    while (take_cached(uploader)) {
    }
    for (struct pool_job *job; (job = thread_pool_take(uploader->encoders));) {
        struct upload_job *pack = UPLOAD_OF(job, job);

        if (pack->request.result < 0) {
            error_move(error, &pack->request.error);
            return pack->request.result;
        }
        look_up_encoded(uploader, pack);
    }
    return start_encoding(uploader, error);
}

/* Whether what waits for the cache has taken this part of the spool. */
static bool is_cache_behind(const struct uploader *uploader, unsigned share)
{
    return uploader->spool.caching > uploader->spool.limit / share ||
           uploader->spooled_caching >= 2 * CACHING_MAXIMUM / share;
}

/* The cache gets only the processor time that the upload leaves, until its packs fill the spool.
 * One that is still too slow misses packs, and does not delay the upload. */
static void pass_to_cache(struct uploader *uploader, struct upload_job *pack)
{
    uploader->spool.sending -= pack->pending.spooled;
    if (!uploader->setup->cache || (pack->pending.spooled > 0 && is_cache_behind(uploader, 2))) {
        cache_miss_pack(uploader->setup->cache);
        release_upload(pack);
        return;
    }
    uploader->spool.caching += pack->pending.spooled;
    uploader->spooled_caching += pack->pending.spooled > 0;
    thread_pool_add(uploader->cache_writers, &pack->job);
    if (!uploader->idle && !uploader->cache_is_urgent && is_cache_behind(uploader, 8)) {
        uploader->cache_is_urgent = true;
        thread_pool_raise_priority(uploader->cache_writers);
    }
}

static int upload_missing(struct uploader *uploader, struct upload_job *upload, struct error *error)
{
    int r;

    error_done(&upload->request.error);
    if (upload->kind == UPLOAD_SHARED) {
        uploader->plan->index.packs[upload->pending.pack].dropped = true;
        uploader->confirming--;
        return 0;
    }
    r = pending_pack_open(&upload->pending, uploader->setup->directory, upload->spool,
                          &upload->body, error);
    if (r == 0)
        submit_upload(uploader, upload, TRANSFER_OBJECT_PUT);
    return r;
}

static void digest_stored_bytes(struct transfer_request *request, uint64_t offset, const void *data,
                                size_t length)
{
    (void)offset;
    sha256_update(UPLOAD_OF(request, request)->reading, data, length);
}

static void read_stored_pack(struct uploader *uploader, struct upload_job *upload)
{
    const struct object *object = &upload->pending.object;

    upload->reading = sha256_begin();
    upload->request = transfer_get_request(object, 0, object->bytes, 1, digest_stored_bytes);
    uploader->requests++;
    transfer_submit(uploader->channel, &upload->request);
}

static bool has_read_other_bytes(struct upload_job *upload)
{
    CLEANUP(free_sha256) struct sha256_state *state = STEAL_PTR(upload->reading);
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
    if (++upload->wrong_reads % TRANSFER_GET_ATTEMPTS != 0) {
        read_stored_pack(uploader, upload);
        return 0;
    }
    if (upload->wrong_reads == TRANSFER_GET_ATTEMPTS)
        return upload_missing(uploader, upload, error);
    return error_set(error, "snapshot-damaged", EBADMSG,
                     "The store has a damaged copy of the object %s, and does not replace it. Try "
                     "again with --no-share",
                     sha256_to_hex(&upload->pending.object.digest).text);
}

static int continue_upload(struct uploader *uploader, struct upload_job *upload,
                           struct error *error)
{
    struct transfer_request *request = &upload->request;
    const bool sent = request->verb == TRANSFER_OBJECT_PUT;

    upload_body_done(&upload->body);
    if (has_read_other_bytes(upload))
        return handle_wrong_read(uploader, upload, error);
    if (!sent && upload->wrong_reads < TRANSFER_GET_ATTEMPTS &&
        (request->result == -ENOENT || error_is(&request->error, "snapshot-damaged")))
        return upload_missing(uploader, upload, error);
    if (request->result < 0) {
        error_move(error, &request->error);
        return request->result;
    }
    if (sent ? upload->wrong_reads > 0
             : request->verb == TRANSFER_OBJECT_HEAD && uploader->setup->distrusts) {
        read_stored_pack(uploader, upload);
        return 0;
    }
    uploader->confirming -= upload->kind == UPLOAD_SHARED;
    if (upload->kind != UPLOAD_PACK)
        return 0;
    if (!sent && upload->wrong_reads < TRANSFER_GET_ATTEMPTS)
        atomic_fetch_add(uploader->setup->skipped, upload->pending.object.bytes);
    pass_to_cache(uploader, upload);
    return 0;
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

int uploader_confirm_shared(struct uploader *uploader, struct error *error)
{
    const struct chunk_index *index = &uploader->plan->index;

    for (size_t i = 0; i < index->pack_count; i++) {
        struct upload_job *upload;

        if (index->packs[i].own || index->packs[i].dropped)
            continue;
        upload = add_upload(uploader, UPLOAD_SHARED);
        if (!upload)
            return report_too_many(error);
        upload->pending.pack = (uint32_t)i;
        upload->pending.object = index->packs[i].object;
        uploader->confirming++;
        submit_upload(uploader, upload, TRANSFER_OBJECT_HEAD);
    }
    return 0;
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
    return (struct uploader_load){.encoding = thread_pool_load(uploader->encoders),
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
    thread_pool_free(uploader->cache_writers);
    for (size_t i = 0; i < uploader->count; i++) {
        release_upload(uploader->uploads[i]);
        free(uploader->uploads[i]);
    }
    free(uploader->uploads);
    json_decref(uploader->requested);
    free(uploader);
}
