/* SPDX-License-Identifier: Apache-2.0 */
#include "data/remote/relay.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <sys/param.h>
#include <sys/statvfs.h>

#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/copy/helper.h"
#include "data/copy/thread-pool.h"
#include "data/format/layout.h"

#define SCRATCH_BYTES_MAXIMUM ((uint64_t)4 << 30)

enum {
    RELAY_THREADS = 64, /* each waits for one connection at a time */
    CHECK_MSEC = 100,
    PIECE_BYTES = 128 << 10,
};

struct relay_work {
    const struct relay *relay;
    const struct progress *progress;
    size_t count;
    uint64_t total, counted_before;
    atomic_size_t next;
    atomic_uint_least64_t skipped;

    pthread_mutex_t lock; /* protects the fields below */
    pthread_cond_t released;
    uint64_t room, used; /* of the scratch directory */
};

/* One thread. */
struct relay_worker {
    struct relay_work *work;
    const atomic_bool *stop;
    struct transfer_channel *from, *to;
};

struct download {
    struct transfer_request request;
    int fd, failure;
    struct sha256_state *state;
};

/* Each byte counts half when it has arrived here, and half when it has left. */
static uint64_t count_moved(const struct relay *relay)
{
    return (atomic_load(&transfer_counters(relay->from)->received) +
            atomic_load(&transfer_counters(relay->to)->sent)) /
           2;
}

static void report_relayed(struct relay_work *work)
{
    uint64_t done;

    (void)pthread_mutex_lock(&work->lock);
    done = count_moved(work->relay) - work->counted_before + atomic_load(&work->skipped);
    progress_update(work->progress, MIN(done, work->total - 1), work->total);
    (void)pthread_mutex_unlock(&work->lock);
}

static int perform_request(const struct relay_worker *worker, struct transfer_channel *channel,
                           struct transfer_request *request, struct error *error)
{
    transfer_submit(channel, request);
    while (!transfer_complete(channel, CHECK_MSEC)) {
        if (atomic_load(worker->stop))
            transfer_cancel(channel);
        report_relayed(worker->work);
    }
    if (request->result < 0)
        error_move(error, &request->error);
    return request->result;
}

static void receive_object(struct transfer_request *request, uint64_t offset, const void *data,
                           size_t length)
{
    struct download *download = (struct download *)request;
    char copy[PIECE_BYTES];

    (void)offset;
    for (size_t done = 0, part; done < length && download->failure == 0; done += part) {
        part = MIN(length - done, sizeof copy);
        memcpy(copy, (const char *)data + done, part);
        sha256_update(download->state, copy, part);
        download->failure = file_write_all(download->fd, copy, part);
    }
}

static int report_scratch(const struct relay *relay, int number, struct error *error)
{
    return error_set(error, snapshot_write_code(number), number, "Can't write a file in '%s'",
                     relay->scratch);
}

static int fetch_object(const struct relay_worker *worker, const struct object *object, int fd,
                        struct error *error)
{
    CLEANUP(free_sha256) struct sha256_state *state = sha256_begin();

    for (unsigned attempt = 0; attempt < TRANSFER_GET_ATTEMPTS; attempt++) {
        struct download download = {
            .request = transfer_get_request(object, 0, object->bytes, attempt, receive_object),
            .fd = fd,
            .failure = lseek(fd, 0, SEEK_SET) < 0 ? -errno : 0,
            .state = state};
        int r = perform_request(worker, worker->from, &download.request, error);
        const struct sha256 digest = sha256_finish(state);

        if (r == -ENOENT)
            return error_set(error, "snapshot-damaged", EBADMSG, "The object %s is missing",
                             sha256_to_hex(&object->digest).text);
        if (r < 0)
            return r;
        if (download.failure < 0)
            return report_scratch(worker->work->relay, download.failure, error);
        if (sha256_equal(&digest, &object->digest))
            return 0;
    }
    return error_set(error, "snapshot-damaged", EBADMSG, "The object %s does not match its name",
                     sha256_to_hex(&object->digest).text);
}

static int copy_through_scratch(const struct relay_worker *worker, const struct object *object,
                                struct error *error)
{
    const struct relay *relay = worker->work->relay;
    CLEANUP(free_ptr) char *path = text_format("%s/.stasis-copy-XXXXXX", relay->scratch);
    CLEANUP(close_fd) int fd = mkostemp(path, O_CLOEXEC);
    const struct transfer_segment segment = {.fd = fd, .length = object->bytes};
    struct transfer_request put = {
        .verb = TRANSFER_OBJECT_PUT, .object = *object, .segments = &segment, .segment_count = 1};
    int r;

    if (fd < 0 || unlink(path) < 0)
        return report_scratch(relay, errno, error);
    r = fetch_object(worker, object, fd, error);
    return r < 0 ? r : perform_request(worker, worker->to, &put, error);
}

/* One object always gets room. */
static void reserve_scratch(struct relay_work *work, uint64_t bytes)
{
    (void)pthread_mutex_lock(&work->lock);
    while (work->used > 0 && work->used + bytes > work->room)
        (void)pthread_cond_wait(&work->released, &work->lock);
    work->used += bytes;
    (void)pthread_mutex_unlock(&work->lock);
}

static void release_scratch(struct relay_work *work, uint64_t bytes)
{
    (void)pthread_mutex_lock(&work->lock);
    work->used -= bytes;
    (void)pthread_cond_broadcast(&work->released);
    (void)pthread_mutex_unlock(&work->lock);
}

static int relay_object(const struct relay_worker *worker, const struct object *object,
                        struct error *error)
{
    struct transfer_request head = {.verb = TRANSFER_OBJECT_HEAD, .object = *object};
    int r = perform_request(worker, worker->to, &head, error);

    if (r == 0)
        atomic_fetch_add(&worker->work->skipped, object->bytes);
    if (r != -ENOENT)
        return r;
    error_done(error);
    reserve_scratch(worker->work, object->bytes);
    r = atomic_load(worker->stop) ? 0 : copy_through_scratch(worker, object, error);
    release_scratch(worker->work, object->bytes);
    return r;
}

static int run_relay_worker(void *context, unsigned index, const atomic_bool *stop,
                            struct error *error)
{
    struct relay_work *work = context;
    struct relay_worker worker = {.work = work, .stop = stop};
    int r = transfer_channel_new(work->relay->from, &worker.from, error);
    size_t next;

    (void)index;
    if (r == 0)
        r = transfer_channel_new(work->relay->to, &worker.to, error);
    while (r == 0 && !atomic_load(stop) && (next = atomic_fetch_add(&work->next, 1)) < work->count)
        r = relay_object(&worker, snapshot_object_at(work->relay->objects, next), error);
    transfer_channel_free(worker.from);
    transfer_channel_free(worker.to);
    return r;
}

static int relay_in_leaf(void *context, const struct progress *progress, struct error *error)
{
    struct relay_work *work = context;

    work->progress = progress;
    return parallel_run((unsigned)MIN(work->count, RELAY_THREADS), run_relay_worker, work, error);
}

int relay_run(const struct relay *relay, const struct progress *progress, struct error *error)
{
    struct relay_work work = {.relay = relay,
                              .count = snapshot_objects_count(relay->objects),
                              .counted_before = count_moved(relay),
                              .lock = PTHREAD_MUTEX_INITIALIZER,
                              .released = PTHREAD_COND_INITIALIZER};
    struct statvfs space;
    int r;

    if (statvfs(relay->scratch, &space) < 0)
        return report_scratch(relay, errno, error);
    work.room = MIN((uint64_t)space.f_bavail * space.f_frsize / 2, SCRATCH_BYTES_MAXIMUM);
    for (size_t i = 0; i < work.count; i++)
        work.total += snapshot_object_at(relay->objects, i)->bytes;
    r = helper_run(relay_in_leaf, &work, progress, error);
    if (r == 0)
        progress_update(progress, work.total, work.total);
    return r;
}
