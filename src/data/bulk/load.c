/* SPDX-License-Identifier: Apache-2.0 */
/* The source of the job reads runs of extents and verifies them. Its sink decompresses them for the
 * sink of the load. data/bulk/plan.h explains the objects and pieces. */
#include "data/bulk/load.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>

#include "base/basic/text.h"
#include "data/blob/file.h"
#include "data/bulk/model-files.h"
#include "data/bulk/plan.h"
#include "data/copy/collapse.h"
#include "data/copy/compression.h"
#include "data/copy/engine.h"
#include "data/copy/hash.h"

struct load_thread {
    struct load_job *job;
    const struct extent_sink *sink;
    void *context; /* for the sink */
    struct blob_queue *queue;
    bool next_is_plain; /* the next run is one extent without compression */
    void *provided;     /* the buffer of the sink into which the last run was read, or NULL */
    void *unpacked;     /* for decompressed data, if the sink has no buffer */
    int result;         /* of closing the sink */
    struct error error;
};

struct load_job {
    const struct bulk *bulk;
    const struct bulk_load *load;
    const struct model_files *models; /* they take the part of the shards; or NULL */
    struct load_plan plan;
    char *memory; /* of all buffers */
    size_t used;
    atomic_bool stop;
    struct load_thread threads[COPY_THREADS_MAXIMUM];
};

struct run_read {
    struct blob_io io; /* has to be first */
    struct load_thread *thread;
    struct copy_request *request;
    const struct extent *next, *end; /* the extents that are not verified yet */
    size_t checked;                  /* bytes of the buffer */
    void *hash;                      /* of the part of `next` among them, or NULL */
    bool doubts_cache;               /* it has failed with unchecked bytes, and is repeated */
};

static int report_damaged_extent(const struct extent *extent, const char *what, struct error *error)
{
    CLEANUP(free_ptr) char *name = extent_describe(extent);

    (void)error_set(error, "snapshot-damaged", 0, "Bulk data of the snapshot %s: %s", what, name);
    return -EBADMSG;
}

/* `result` is that of the read; 0: it has ended early. */
static int report_unread_extent(const struct blobs *blobs, const struct extent *extent, int result,
                                struct error *error)
{
    CLEANUP(free_ptr) char *name = extent_describe(extent);

    if (result == 0)
        return report_damaged_extent(extent, "is not complete", error);
    if (!blobs_show_damage(blobs, result))
        return error_set(error, "snapshot-read", result,
                         "Bulk data of the snapshot can't be read: %s", name);
    if (result == -EBADMSG)
        return report_damaged_extent(extent, "does not match its checksum", error);
    (void)error_set(error, "snapshot-damaged", ENOENT,
                    "Bulk data of the snapshot is missing in the store: %s", name);
    return -EBADMSG;
}

/* --- the source --- */

/* Returns how many bytes precede a run in its buffer. A direct read has to begin with a block, and
 * tensors begin anywhere. The buffer of a sink is used only for reads from the page cache. */
static size_t measure_lead(const struct load_thread *thread, const struct extent_run *run,
                           const void *buffer)
{
    return run->stored && buffer != thread->provided ? run->stored->offset % EXTENT_ALIGNMENT : 0;
}

/* The request has an error because of its next extent. It fails, unless the sink takes damaged
 * ones. */
static void reject_next_extent(struct run_read *read, int result)
{
    const struct load_thread *thread = read->thread;
    struct copy_request *request = read->request;

    request->result = result;
    if (thread->job->models) {
        const bool unread = error_is(&request->error, "snapshot-read");

        error_done(&request->error);
        request->result = model_files_report(thread->job->models, read->next->shard,
                                             unread ? result : 0, &request->error);
    }
    if (!thread->sink->damaged) {
        if (read->io.blob)
            blobs_name_damage(read->io.blob->blobs, read->io.blob->chunks, &request->error.message);
        return;
    }
    thread->sink->damaged(thread->context, read->next, &request->error);
    error_done(&request->error);
    request->result = 0;
}

/* Adds the bytes up to `stop` to the checksum of the next extent, and compares it at its `end`. */
static void hash_next_extent(struct run_read *read, size_t stop, size_t end)
{
    const struct hash_operations *hash = hash_best();
    struct digest digest;

    if (!read->hash)
        read->hash = hash->begin();
    if (!read->hash) {
        read->request->result =
            error_set(&read->request->error, "out-of-memory", ENOMEM, "No memory for a checksum");
        return;
    }
    hash->update(read->hash, (char *)read->io.buffer + read->checked, stop - read->checked);
    if (stop < end)
        return;
    hash->end(STEAL_PTR(read->hash), digest.bytes);
    if (digest_equal(&digest, &read->next->digest))
        return;
    read->doubts_cache = read->io.unchecked;
    if (!read->doubts_cache)
        reject_next_extent(read, report_damaged_extent(read->next, "does not match its checksum",
                                                       &read->request->error));
}

static void check_arrived_bytes(struct blob_io *io)
{
    struct run_read *read = (struct run_read *)io;
    const struct extent_sink *sink = read->thread->sink;

    while (read->request->result == 0 && !read->doubts_cache && read->checked < io->done &&
           read->next < read->end) {
        size_t end, stop;

        while (read->next->form == EXTENT_ZERO)
            read->next++;
        end = read->next->offset + extent_padded(read->next) - io->offset;
        stop = MIN(end, io->done);
        if (sink->write || sink->damaged)
            hash_next_extent(read, stop, end);
        read->checked = stop;
        read->next += stop == end;
    }
}

static int submit_run(struct load_thread *thread, struct copy_request *request, bool trusts_cache);

/* Frees the read. Returns the result of its request, or COPY_PENDING if that is read again. */
static int finish_run_read(struct run_read *read, int result)
{
    struct load_thread *thread = read->thread;
    struct copy_request *request = read->request;
    struct blobs *blobs = thread->job->bulk->blobs;
    bool repeats;

    if (result == 0 || blobs_show_damage(blobs, result))
        check_arrived_bytes(&read->io);
    /* A failure of the store says nothing about the extents. */
    if (request->result == 0)
        request->result = blobs_explain(blobs, result, &request->error);
    if (request->result == 0 && result == -ECANCELED) /* another thread has the reason */
        request->result = result;
    repeats = request->result == 0 && (read->doubts_cache || (result < 0 && read->io.unchecked));
    for (; !repeats && request->result == 0 && read->next < read->end; read->next++) {
        if (read->next->form != EXTENT_ZERO)
            reject_next_extent(read,
                               report_unread_extent(blobs, read->next, result, &request->error));
    }
    if (read->hash)
        hash_best()->end(read->hash, NULL);
    free(read);
    return repeats ? submit_run(thread, request, false) : request->result;
}

static uint64_t measure_run(void *context, size_t object, uint64_t offset)
{
    struct load_thread *thread = context;
    struct extent_run run = load_plan_run(&thread->job->plan, object, offset);

    thread->next_is_plain = run.stored && run.stored->form == EXTENT_PLAIN;
    if (thread->job->models && thread->job->plan.into_sink && run.stored &&
        blob_file_is_cold(thread->job->models->files[run.stored->shard],
                          run.stored->offset + run.bytes / 2))
        thread->next_is_plain = false;
    thread->provided = NULL;
    return run.length;
}

static int submit_run(struct load_thread *thread, struct copy_request *request, bool trusts_cache)
{
    const struct bulk *bulk = thread->job->bulk;
    struct extent_run run = load_plan_run(&thread->job->plan, request->object, request->offset);
    const struct model_files *models = thread->job->models;
    const size_t lead = measure_lead(thread, &run, request->buffer);
    struct run_read *read;
    int r;

    if (!run.stored)
        return 0;
    read = allocate(sizeof *read);
    *read = (struct run_read){
        .io = {.blob = models ? models->files[run.stored->shard] : bulk->shards[run.stored->shard],
               .offset = run.stored->offset - lead,
               .length = run.bytes + (lead ? EXTENT_ALIGNMENT : 0),
               .buffer = request->buffer,
               .arrived = check_arrived_bytes,
               .caller_checks = trusts_cache},
        .thread = thread,
        .request = request,
        .next = run.stored,
        .end = run.end,
        .checked = lead};
    r = read->io.blob ? bulk->blobs->ops->read(thread->queue, &read->io)
                      : bulk->failures[run.stored->shard];
    return r == BLOB_PENDING ? COPY_PENDING : finish_run_read(read, r);
}

static int start_run_read(void *context, struct copy_request *request)
{
    return submit_run(context, request, true);
}

static int complete_run_read(void *context, struct copy_request **ret_request, bool wait)
{
    struct blob_queue *queue = ((struct load_thread *)context)->queue;
    struct blob_io *io;
    int r = queue->blobs->ops->complete(queue, wait, &io);

    if (r < 0)
        return r;
    *ret_request = ((struct run_read *)io)->request;
    return finish_run_read((struct run_read *)io, io->result) == COPY_PENDING ? -EAGAIN : 0;
}

static bool store_is_saturated(void *context)
{
    const struct load_thread *thread = context;
    const struct blob_ops *ops = thread->queue->blobs->ops;

    return ops->is_saturated && ops->is_saturated(thread->queue, thread->job->plan.threads);
}

static void cancel_run_reads(void *context)
{
    struct load_thread *thread = context;

    atomic_store(&thread->job->stop, true);
    if (thread->queue->blobs->ops->cancel)
        thread->queue->blobs->ops->cancel(thread->queue);
}

static int open_source_thread(void *endpoint, unsigned index, void **ret_context,
                              struct error *error)
{
    struct load_job *job = endpoint;
    struct load_thread *thread = &job->threads[index];
    struct blobs *blobs = job->bulk->blobs;
    int r = blobs->ops->queue_new(blobs, job->load->access,
                                  howmany(job->plan.buffers, job->plan.threads), &thread->queue);

    if (r < 0)
        return error_set(error, "snapshot-read", r, "Can't prepare to read bulk data");
    thread->job = job;
    thread->sink = &job->load->sink;
    thread->context = job->load->context;
    *ret_context = thread;
    return 0;
}

static void close_source_thread(void *context)
{
    struct blob_queue *queue = ((struct load_thread *)context)->queue;

    queue->blobs->ops->queue_free(queue);
}

/* --- the sink --- */

static int open_sink_thread(void *endpoint, unsigned index, void **ret_context, struct error *error)
{
    struct load_job *job = endpoint;
    struct load_thread *thread = &job->threads[index];

    *ret_context = thread;
    return thread->sink->open
               ? thread->sink->open(job->load->context, index, &job->stop, &thread->context, error)
               : 0;
}

static void close_sink_thread(void *context)
{
    struct load_thread *thread = context;

    if (thread->sink->close)
        thread->result = thread->sink->close(thread->context, &thread->error);
    free(thread->unpacked);
}

static int begin_slice(void *context, const struct copy_range *range, void **ret_cursor,
                       struct error *error)
{
    struct load_thread *thread = context;
    const struct load_plan *plan = &thread->job->plan;
    const size_t *start = &plan->starts[range->object];

    (void)ret_cursor;
    return thread->sink->prepare ? thread->sink->prepare(thread->context, plan->extents + start[0],
                                                         start[1] - start[0], error)
                                 : 0;
}

/* After a failure the run is read into a buffer of the job, and decode_extent() asks again. */
static void *provide_sink_buffer(void *context, size_t size)
{
    struct load_thread *thread = context;

    (void)size;
    if (thread->job->plan.into_sink && thread->next_is_plain)
        (void)thread->sink->buffer(thread->context, &thread->provided, NULL);
    return thread->provided;
}

/* Turns `*data` from the verified blocks of an extent into its memory, where the sink wants it. */
static int decode_extent(struct load_thread *thread, const struct extent *extent, const void **data,
                         struct error *error)
{
    void *buffer;
    int r;

    if (extent->form == EXTENT_PLAIN && (!thread->sink->buffer || *data == thread->provided))
        return 0;
    if (!thread->sink->buffer && !thread->unpacked)
        thread->unpacked = malloc(thread->job->plan.buffer_size);
    buffer = thread->unpacked;
    r = thread->sink->buffer ? thread->sink->buffer(thread->context, &buffer, error) : 0;
    if (r < 0)
        return r;
    if (!buffer)
        r = -ENOMEM;
    else if (extent->form == EXTENT_PLAIN)
        memcpy(buffer, *data, extent->length);
    else
        r = compression_unpack(extent->form == EXTENT_LZ4 ? COMPRESSION_LZ4 : COMPRESSION_ZSTD,
                               *data, extent->stored, buffer, extent->length);
    *data = buffer;
    if (r == -ENOMEM)
        return error_set(error, "out-of-memory", r, "No memory to decompress data");
    return r < 0 ? report_damaged_extent(extent, "can't be decompressed", error) : 0;
}

static int write_run(void *context, struct copy_request *request)
{
    struct load_thread *thread = context;
    struct extent_run run = load_plan_run(&thread->job->plan, request->object, request->offset);
    const char *blocks = (char *)request->buffer + measure_lead(thread, &run, request->buffer);

    for (const struct extent *extent = run.first; thread->sink->write && extent < run.end;
         extent++) {
        const void *data = extent->form == EXTENT_ZERO ? NULL : blocks;
        int r = data ? decode_extent(thread, extent, &data, &request->error) : 0;

        if (r == 0)
            r = thread->sink->write(thread->context, extent, data, &request->error);
        if (r < 0)
            return r;
        blocks += extent_padded(extent);
    }
    return 0;
}

/* --- the job --- */

/* The buffers have huge pages, because a disk accepts only so many separate pages in one request.
 * A thread whose reads complete at once touches only its first buffer. */
static void *get_load_buffer(void *context, size_t size)
{
    struct load_job *job = context;
    size_t whole = roundup(size * job->plan.buffers, HUGE_PAGE);

    if (job->used == 0 && (job->memory = aligned_alloc(HUGE_PAGE, whole)))
        (void)madvise(job->memory, whole, MADV_HUGEPAGE);
    return job->memory ? job->memory + size * job->used++ : NULL;
}

static void put_load_buffer(void *context, void *buffer)
{
    struct load_job *job = context;

    (void)buffer;
    if (--job->used == 0)
        free(job->memory);
}

static int run_load_job(struct load_job *job, struct error *error)
{
    static const struct copy_buffer_ops buffers = {.get = get_load_buffer, .put = put_load_buffer};
    static const struct copy_endpoint_ops source = {.open = open_source_thread,
                                                    .close = close_source_thread,
                                                    .piece_length = measure_run,
                                                    .submit = start_run_read,
                                                    .is_saturated = store_is_saturated,
                                                    .complete = complete_run_read,
                                                    .cancel = cancel_run_reads,
                                                    .describes_errors = true};
    static const struct copy_endpoint_ops sink = {.open = open_sink_thread,
                                                  .close = close_sink_thread,
                                                  .begin = begin_slice,
                                                  .provide_buffer = provide_sink_buffer,
                                                  .submit = write_run,
                                                  .describes_errors = true};
    const struct load_plan *plan = &job->plan;

    return copy_run(&(struct copy_job){.sizes = plan->sizes,
                                       .count = plan->slices,
                                       .source = {.ops = &source, .context = job},
                                       .sink = {.ops = &sink, .context = job},
                                       .buffers = {.ops = plan->into_sink ? NULL : &buffers,
                                                   .context = job,
                                                   .size = plan->buffer_size,
                                                   .maximum = plan->buffers},
                                       .range = -(uint64_t)COPY_ALIGNMENT, /* a whole slice */
                                       .threads = plan->threads,
                                       .lanes = job->load->lanes,
                                       .ignores_interrupts = job->load->ignores_interrupts,
                                       .progress = job->load->progress},
                    error);
}

int load_from_files(const struct bulk *bulk, const struct model_files *models,
                    const struct bulk_load *load, struct error *error)
{
    struct load_job job = {.bulk = bulk, .load = load, .models = models};
    int r = load_plan_make(bulk, load, &job.plan, error);

    if (models) /* for the parts of blocks before and after a run */
        job.plan.buffer_size += EXTENT_ALIGNMENT;
    if (r == 0)
        r = run_load_job(&job, error);
    for (struct load_thread *thread = job.threads; thread < job.threads + job.plan.threads;
         thread++) {
        if (r == 0 && thread->result < 0) {
            r = thread->result;
            error_move(error, &thread->error);
        }
        error_done(&thread->error);
    }
    load_plan_done(&job.plan);
    return r;
}
