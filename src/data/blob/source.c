/* SPDX-License-Identifier: Apache-2.0 */
#include "data/blob/source.h"

#include <errno.h>
#include <sys/param.h>

#include "base/basic/text.h"
#include "data/format/chunks.h"

enum { SMALL_READS_MAXIMUM = 512 };

struct source_thread {
    const struct blob_source *source;
    struct blob_queue *queue;
};

struct source_read {
    struct blob_io io; /* has to be first */
    struct copy_request *request;
};

static int open_blob_thread(void *endpoint, unsigned index, void **ret_context, struct error *error)
{
    const struct blob_source *source = endpoint;
    CLEANUP(free_ptr) struct source_thread *thread = allocate(sizeof *thread);
    int r = source->blobs->ops->queue_new(source->blobs, source->access, source->window.reads,
                                          &thread->queue);

    (void)index;
    if (r < 0)
        return error_set(error, "snapshot-read", r, "Can't read the files of the snapshot");
    thread->source = source;
    *ret_context = STEAL_PTR(thread);
    return 0;
}

static void close_blob_thread(void *context)
{
    struct source_thread *thread = context;

    thread->queue->blobs->ops->queue_free(thread->queue);
    free(thread);
}

/* Returns 0 if the job continues. */
static int handle_unread_file(const struct blob_source *source, size_t object, int result,
                              struct error *error)
{
    if (source->failures && (result == -ENODATA || blobs_show_damage(source->blobs, result))) {
        atomic_store(&source->failures[object], -result);
        return 0;
    }
    if (result != -ENODATA)
        return blobs_report(source->blobs, source->paths[object], result, error);
    (void)error_set(error, "snapshot-damaged", 0, "'%s' is too short", source->paths[object]);
    return -EBADMSG;
}

static int begin_blob_range(void *context, const struct copy_range *range, void **ret_cursor,
                            struct error *error)
{
    const struct blob_source *source = ((struct source_thread *)context)->source;
    struct blob *blob = NULL;
    int r = blob_open(source->blobs, source->paths[range->object], &blob);

    *ret_cursor = blob;
    return r < 0 ? handle_unread_file(source, range->object, r, error) : 0;
}

static int end_blob_range(void *context, void *cursor, const struct copy_range *range,
                          bool complete, struct error *error)
{
    (void)context;
    (void)range;
    (void)complete;
    (void)error;
    blob_close(cursor);
    return 0;
}

static uint64_t count_blob_zeros(void *context, void *cursor, size_t object, uint64_t offset,
                                 uint64_t length)
{
    const struct blob_source *source = ((struct source_thread *)context)->source;
    const struct blob *blob = cursor;
    uint64_t end = offset;

    if (source->failures && atomic_load(&source->failures[object]))
        return length;
    while (blob->chunks && end < MIN(offset + length, blob->chunks->bytes)) {
        const struct chunk *chunk = chunk_at(blob->chunks, end);

        if (chunk->form != CHUNK_ZERO)
            break;
        end = chunk->start + chunk->length;
    }
    return MIN(end - offset, length);
}

/* Frees the read, and returns the result of its request. */
static int finish_blob_read(const struct blob_source *source, struct source_read *read, int result)
{
    struct copy_request *request = read->request;

    if (result == 0 && read->io.done < read->io.length)
        result = -ENODATA;
    free(read);
    request->zero = result < 0;
    request->result =
        result < 0 ? handle_unread_file(source, request->object, result, &request->error) : 0;
    return request->result;
}

static int start_blob_read(void *context, struct copy_request *request)
{
    const struct source_thread *thread = context;
    struct source_read *read = allocate(sizeof *read);
    int r;

    *read = (struct source_read){.io = {.blob = request->cursor,
                                        .offset = request->offset,
                                        .length = request->length,
                                        .buffer = request->buffer,
                                        .caller_checks = thread->source->trusts_cache},
                                 .request = request};
    r = thread->queue->blobs->ops->read(thread->queue, &read->io);
    return r == BLOB_PENDING ? COPY_PENDING : finish_blob_read(thread->source, read, r);
}

static int complete_blob_read(void *context, struct copy_request **ret_request, bool wait)
{
    const struct source_thread *thread = context;
    struct blob_io *io;
    int r = thread->queue->blobs->ops->complete(thread->queue, wait, &io);

    if (r < 0)
        return r;
    *ret_request = ((struct source_read *)io)->request;
    (void)finish_blob_read(thread->source, (struct source_read *)io, io->result);
    return 0;
}

static void cancel_blob_reads(void *context)
{
    struct blob_queue *queue = ((struct source_thread *)context)->queue;

    if (queue->blobs->ops->cancel)
        queue->blobs->ops->cancel(queue);
}

struct copy_endpoint blob_source_endpoint(struct blob_source *source, unsigned threads)
{
    static const struct copy_endpoint_ops ops = {.open = open_blob_thread,
                                                 .close = close_blob_thread,
                                                 .begin = begin_blob_range,
                                                 .end = end_blob_range,
                                                 .submit = start_blob_read,
                                                 .complete = complete_blob_read,
                                                 .cancel = cancel_blob_reads,
                                                 .zeros = count_blob_zeros,
                                                 .describes_errors = true};
    struct blob_window *window = &source->window;
    uint64_t bytes = 0, reads = 0;

    *window = blob_remote_window(source->blobs, threads);
    for (size_t i = 0; i < source->count; i++) {
        bytes += source->sizes[i];
        reads += howmany(source->sizes[i], (uint64_t)BLOB_REMOTE_READ_BYTES);
    }
    /* What fits into the window is asked for at once: small files touch little of their buffers. */
    if (bytes <= window->reads * window->read_bytes)
        *window = (struct blob_window){(unsigned)MIN(reads + 1, SMALL_READS_MAXIMUM),
                                       BLOB_REMOTE_READ_BYTES};
    return (struct copy_endpoint){.ops = &ops,
                                  .context = source,
                                  .buffer_size = window->read_bytes,
                                  .buffers = window->reads};
}
