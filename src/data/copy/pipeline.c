/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each piece passes through these states: FREE, READING (the source has its request), READ (it
 * waits for the sink or for earlier pieces), WRITING (the sink has its request), and FREE again.
 * Pieces get their buffers in the order of their offsets. With a sink that takes pieces in order,
 * the piece for which the others wait therefore always has a buffer, and the pipeline can't block
 * itself.
 */
#include "data/copy/pipeline.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "data/copy/zeros.h"

struct open_range {
    struct copy_range range; /* length 0: unused */
    void *source_cursor;
    void *sink_cursor;
    uint64_t taken;     /* bytes that were assigned to pieces */
    uint64_t submitted; /* bytes that were submitted to the sink */
    uint64_t written;   /* bytes that the sink has completed */
};

enum piece_state { PIECE_FREE, PIECE_READING, PIECE_READ, PIECE_WRITING };

struct piece {
    struct copy_request request; /* has to be first: channel_collect() converts it to the piece */
    enum piece_state state;
    struct open_range *range;
    char *buffer;
    /* The part that was not submitted to the sink yet. A sink that takes zeros gets a piece as
     * several requests, one after the other: runs of zeros and runs of data. */
    char *data;
    uint64_t offset; /* in the object */
    uint64_t left;
    bool zero;
};

struct pipeline {
    struct copy_state *state;
    unsigned thread; /* 0 reports the progress, and checks for signals */
    struct copy_channel source;
    struct copy_channel sink;
    struct piece *pieces;
    struct open_range *ranges; /* as many as pieces: each open range has at least one */
    size_t count;
    struct open_range *current; /* the range to take the next piece from; NULL: open another one */
};

static char *describe_request(const struct copy_channel *channel,
                              const struct copy_request *request)
{
    unsigned long long offset = request->offset + request->moved;
    CLEANUP(free_ptr)
    char *name = channel->ops->name ? channel->ops->name(channel->context, request) : NULL;

    if (name)
        return text_format("'%s' at byte %llu", name, offset);
    return text_format("object %zu at byte %llu", request->object, offset);
}

/* Stops the job after a failed request. Adds the object and the offset to the error of the
 * endpoint. */
static void report_request_error(struct pipeline *pipeline, const struct copy_channel *channel,
                                 struct copy_request *request, int result)
{
    CLEANUP(free_ptr)
    char *location = describe_request(channel->ops->name ? channel : &pipeline->source, request);
    bool reading = channel == &pipeline->source;
    const char *verb = reading ? "read" : "write";

    if (!request->error.code)
        (void)error_set(&request->error,
                        reading ? "copy-read" : copy_write_code(result, "copy-write"), result,
                        "Can't %s %s", verb, location);
    else if (!channel->ops->describes_errors)
        (void)error_wrap(&request->error, result, "Can't %s %s", verb, location);
    copy_state_fail(pipeline->state, result, &request->error);
}

static bool pipeline_stopped(struct pipeline *pipeline)
{
    struct error error = ERROR_INIT;
    int r = pipeline->thread == 0 && !pipeline->state->job->ignores_interrupts
                ? interrupt_check(&error)
                : 0;

    if (r < 0)
        copy_state_fail(pipeline->state, r, &error);
    return atomic_load_explicit(&pipeline->state->stopped, memory_order_relaxed);
}

static int channel_begin(struct copy_channel *channel, const struct copy_range *range,
                         void **ret_cursor, struct error *error)
{
    return channel->ops->begin ? channel->ops->begin(channel->context, range, ret_cursor, error)
                               : 0;
}

static void channel_end(struct pipeline *pipeline, struct copy_channel *channel, void *cursor,
                        const struct copy_range *range, bool complete)
{
    struct error error = ERROR_INIT;
    int r = 0;

    if (channel->ops->end)
        r = channel->ops->end(channel->context, cursor, range, complete, &error);
    if (r < 0)
        copy_state_fail(pipeline->state, r, &error);
}

static void range_close(struct pipeline *pipeline, struct open_range *open, bool complete)
{
    channel_end(pipeline, &pipeline->sink, open->sink_cursor, &open->range, complete);
    channel_end(pipeline, &pipeline->source, open->source_cursor, &open->range, complete);
    open->range.length = 0;
}

/* Opens the next range. NULL: no range is left, or the job has failed. */
static struct open_range *range_open(struct pipeline *pipeline)
{
    struct open_range *open = pipeline->ranges;
    struct error error = ERROR_INIT;
    struct copy_range range;
    int r;

    if (!copy_state_take_range(pipeline->state, pipeline->thread, &range))
        return NULL;
    while (open->range.length > 0)
        open++;
    assert(open < pipeline->ranges + pipeline->count);
    *open = (struct open_range){0};
    r = channel_begin(&pipeline->source, &range, &open->source_cursor, &error);
    if (r == 0) {
        r = channel_begin(&pipeline->sink, &range, &open->sink_cursor, &error);
        if (r < 0)
            channel_end(pipeline, &pipeline->source, open->source_cursor, &range, false);
    }
    if (r < 0) {
        copy_state_fail(pipeline->state, r, &error);
        return NULL;
    }
    open->range = range;
    return open;
}

/* Returns how many of the next bytes the source reports as zero, rounded down so that the following
 * piece is aligned. */
static uint64_t known_zeros(struct pipeline *pipeline, const struct open_range *open,
                            uint64_t offset, uint64_t left)
{
    const struct copy_channel *source = &pipeline->source;
    uint64_t zeros;

    if (!source->ops->zeros)
        return 0;
    zeros =
        source->ops->zeros(source->context, open->source_cursor, open->range.object, offset, left);
    return zeros >= left ? left : zeros - zeros % COPY_ALIGNMENT;
}

static void read_finish(struct pipeline *pipeline, struct piece *piece, int result)
{
    piece->state = PIECE_READ;
    piece->zero = piece->request.zero;
    if (result >= 0)
        return;
    report_request_error(pipeline, &pipeline->source, &piece->request, result);
    piece->state = PIECE_FREE;
}

/* Returns the buffer for the next piece. The sink can provide one only if this is the only piece,
 * so that all earlier ones are complete, and if the source does not need the buffers of the job. */
static char *choose_buffer(const struct pipeline *pipeline, const struct piece *piece)
{
    const struct copy_channel *sink = &pipeline->sink;
    char *buffer = NULL;

    if (sink->ops->provide_buffer && pipeline->count == 1 && !pipeline->state->job->buffers.ops)
        buffer = sink->ops->provide_buffer(sink->context, piece->left);
    return buffer ? buffer : piece->buffer;
}

static void piece_read(struct pipeline *pipeline, struct piece *piece)
{
    int r;

    piece->data = choose_buffer(pipeline, piece);
    piece->request = (struct copy_request){.object = piece->range->range.object,
                                           .offset = piece->offset,
                                           .length = piece->left,
                                           .buffer = piece->data,
                                           .cursor = piece->range->source_cursor};
    piece->state = PIECE_READING;
    r = pipeline->source.ops->submit(pipeline->source.context, &piece->request);
    if (r == COPY_PENDING)
        pipeline->source.pending++;
    else
        read_finish(pipeline, piece, r);
}

static bool channel_is_saturated(const struct copy_channel *channel)
{
    return channel->pending > 0 && channel->ops->is_saturated &&
           channel->ops->is_saturated(channel->context);
}

/* Starts to read the next piece, unless it is known to be zero. False: all buffers are in use, the
 * source is saturated, or everything was read. */
static bool pipeline_read(struct pipeline *pipeline)
{
    struct piece *piece = pipeline->pieces, *end = piece + pipeline->count;
    struct open_range *open;
    uint64_t left, zeros;

    while (piece < end && piece->state != PIECE_FREE)
        piece++;
    if (piece == end || channel_is_saturated(&pipeline->source))
        return false;
    if (!pipeline->current)
        pipeline->current = range_open(pipeline);
    open = pipeline->current;
    if (!open)
        return false;
    left = open->range.length - open->taken;
    piece->range = open;
    piece->data = piece->buffer;
    piece->offset = open->range.offset + open->taken;
    piece->left = left < pipeline->state->buffer_size ? left : pipeline->state->buffer_size;
    if (pipeline->source.ops->piece_length)
        piece->left = pipeline->source.ops->piece_length(pipeline->source.context,
                                                         open->range.object, piece->offset);
    zeros = known_zeros(pipeline, open, piece->offset, left);
    piece->zero = zeros >= piece->left;
    /* Such a sink needs no buffer for zeros, so this piece may be larger than its buffer. */
    if (piece->zero && (pipeline->sink.ops->takes_zeros || pipeline->sink.ops->takes_holes))
        piece->left = zeros;
    open->taken += piece->left;
    if (open->taken == open->range.length)
        pipeline->current = NULL;
    if (piece->zero)
        piece->state = PIECE_READ;
    else
        piece_read(pipeline, piece);
    return true;
}

/* Prepares the request for the next run of a piece to the sink. */
static void run_prepare(struct pipeline *pipeline, struct piece *piece)
{
    const struct copy_endpoint_ops *sink = pipeline->sink.ops;
    struct copy_request *request = &piece->request;
    bool zero = piece->zero;
    uint64_t length = piece->left;

    if (zero && !sink->takes_zeros && !sink->takes_holes) {
        memset(piece->data, 0, length);
        zero = false;
    } else if (!zero && sink->takes_zeros) {
        length = copy_first_run(piece->data, length, &zero);
    }
    *request = (struct copy_request){.object = piece->range->range.object,
                                     .offset = piece->offset,
                                     .length = length,
                                     .buffer = zero ? NULL : piece->data,
                                     .zero = zero,
                                     .cursor = piece->range->sink_cursor};
    piece->range->submitted += length;
    piece->offset += length;
    piece->left -= length;
    if (!piece->zero && piece->left > 0)
        piece->data += length;
}

static void run_finish(struct pipeline *pipeline, struct piece *piece, int result)
{
    struct open_range *open = piece->range;

    if (result < 0) {
        report_request_error(pipeline, &pipeline->sink, &piece->request, result);
        piece->state = PIECE_FREE;
        return;
    }
    if (piece->left == 0)
        piece->state = PIECE_FREE;
    open->written += piece->request.length;
    copy_state_account(pipeline->state, piece->request.length, pipeline->thread == 0);
    if (open->written == open->range.length)
        range_close(pipeline, open, true);
}

/* Submits the runs of a piece to the sink until one remains pending or the piece is finished. */
static void piece_write(struct pipeline *pipeline, struct piece *piece)
{
    piece->state = PIECE_WRITING;
    while (piece->state == PIECE_WRITING) {
        int r;

        run_prepare(pipeline, piece);
        r = pipeline->sink.ops->submit(pipeline->sink.context, &piece->request);
        if (r == COPY_PENDING) {
            pipeline->sink.pending++;
            return;
        }
        run_finish(pipeline, piece, r);
    }
}

/* Returns a piece that can be submitted to the sink now, or NULL. */
static struct piece *piece_to_write(struct pipeline *pipeline)
{
    for (size_t i = 0; i < pipeline->count; i++) {
        struct piece *piece = &pipeline->pieces[i];

        if (piece->state == PIECE_READ &&
            (!pipeline->sink.ops->in_order ||
             piece->offset == piece->range->range.offset + piece->range->submitted))
            return piece;
    }
    return NULL;
}

static void pipeline_write(struct pipeline *pipeline)
{
    struct piece *piece;

    while (!pipeline_stopped(pipeline) && (piece = piece_to_write(pipeline)))
        piece_write(pipeline, piece);
}

/* Processes one complete request of the source or the sink. Returns false if no request is
 * complete. */
static bool channel_collect(struct pipeline *pipeline, struct copy_channel *channel, bool wait)
{
    struct copy_request *request;
    struct piece *piece;

    if (channel->pending == 0 || channel->ops->complete(channel->context, &request, wait) < 0)
        return false;
    channel->pending--;
    piece = (struct piece *)request;
    if (channel == &pipeline->source) {
        read_finish(pipeline, piece, request->result);
        return true;
    }
    run_finish(pipeline, piece, request->result);
    if (piece->state == PIECE_WRITING && !pipeline_stopped(pipeline))
        piece_write(pipeline, piece);
    return true;
}

/* Processes complete requests, and waits if none is complete. */
static void pipeline_collect(struct pipeline *pipeline)
{
    struct copy_channel *source = &pipeline->source, *sink = &pipeline->sink;
    bool written = channel_collect(pipeline, sink, false);
    bool read = channel_collect(pipeline, source, false);

    /* It is not possible to wait for the source and the sink at the same time, because devices,
     * rings and connections have no common kind of event. So the thread waits for the one with more
     * pending requests, which is the slower one. Whenever that completes a request, the other one
     * is checked as well, and both always have work. */
    if (!written && !read)
        (void)channel_collect(pipeline, source->pending > sink->pending ? source : sink, true);
}

static void pipeline_move(struct pipeline *pipeline)
{
    for (;;) {
        while (!pipeline_stopped(pipeline) && pipeline_read(pipeline))
            pipeline_write(pipeline);
        /* Pending requests use the buffers, so they are awaited even after a failure. */
        if (pipeline->source.pending + pipeline->sink.pending == 0)
            break;
        pipeline_collect(pipeline);
        pipeline_write(pipeline);
    }
    for (size_t i = 0; i < pipeline->count; i++) {
        if (pipeline->ranges[i].range.length > 0)
            range_close(pipeline, &pipeline->ranges[i], false);
    }
}

static int pipeline_open(struct pipeline *pipeline, void *const *buffers, struct error *error)
{
    const struct copy_job *job = pipeline->state->job;
    int r;

    pipeline->pieces = calloc(pipeline->count, sizeof *pipeline->pieces);
    pipeline->ranges = calloc(pipeline->count, sizeof *pipeline->ranges);
    if (!pipeline->pieces || !pipeline->ranges)
        return error_set(error, "out-of-memory", ENOMEM, "No memory for the pieces of a copy");
    for (size_t i = 0; i < pipeline->count; i++)
        pipeline->pieces[i].buffer = buffers[i];
    r = copy_channel_open(pipeline->state, &job->source, pipeline->thread, &pipeline->source,
                          error);
    if (r < 0)
        return r;
    return copy_channel_open(pipeline->state, &job->sink, pipeline->thread, &pipeline->sink, error);
}

static void pipeline_close(struct pipeline *pipeline)
{
    if (pipeline->sink.ops)
        copy_channel_close(pipeline->state, &pipeline->sink);
    if (pipeline->source.ops)
        copy_channel_close(pipeline->state, &pipeline->source);
    free(pipeline->pieces);
    free(pipeline->ranges);
}

void copy_pipeline_run(struct copy_state *state, unsigned thread, void *const *buffers,
                       size_t count)
{
    CLEANUP(pipeline_close)
    struct pipeline pipeline = {.state = state, .thread = thread, .count = count};
    struct error error = ERROR_INIT;
    int r = pipeline_open(&pipeline, buffers, &error);

    if (r < 0)
        copy_state_fail(state, r, &error);
    else
        pipeline_move(&pipeline);
}
