/* SPDX-License-Identifier: Apache-2.0 */
#include "data/bulk/sink.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/bulk/shard-writer.h"
#include "data/pack/write/stream.h"

enum { EXTENTS_READ = 256 };

struct bulk_sink {
    struct bulk_writer *bulk;
    unsigned first_shard, threads; /* borrowed: one shard for each thread */
    bulk_sink_identify identify;
    void *context;
    int extents; /* file in memory with the extents that all threads have written */
    atomic_uint_least64_t recorded_bytes; /* length of this file, reserved by the threads in turn */
};

/* The output of one thread. */
struct shard_output {
    struct bulk_sink *sink;
    unsigned shard;
    struct shard_writer writer;
    enum compression compression;
    struct compressor compressor;
    struct extent *extents;
    size_t count;
    struct shard_stream *stream;        /* instead of `writer`; or NULL */
    const struct bulk_matcher *matcher; /* may be NULL */
    void *matching;                     /* its state for this thread */
};

static int open_shard(void *endpoint, unsigned thread, void **ret_context, struct error *error)
{
    struct bulk_sink *sink = endpoint;
    unsigned shard = sink->first_shard + thread;
    struct shard_output *end;
    struct shard_writer writer;
    int r;

    if (thread >= sink->threads)
        return error_set(error, "system", EINVAL, "The copy has more threads than shards");
    r = shard_writer_init(&writer, bulk_writer_shard(sink->bulk, shard), sink->threads);
    if (r < 0)
        return error_set(error, "snapshot-write", r, "Can't read the size of a shard");
    end = allocate(sizeof *end);
    *end = (struct shard_output){.sink = sink,
                                 .shard = shard,
                                 .writer = writer,
                                 .compression = bulk_writer_compression(sink->bulk),
                                 .stream = bulk_writer_stream(sink->bulk),
                                 .matcher = bulk_writer_matcher(sink->bulk)};
    if (end->matcher)
        end->matching = end->matcher->open(end->matcher->context);
    end->writer.measures = end->compression == COMPRESSION_AUTO;
    *ret_context = end;
    return 0;
}

static void *provide_buffer(void *context, size_t size)
{
    struct shard_output *end = context;

    /* Data can be read directly into the shard only if it is stored there unchanged. */
    return end->compression == COMPRESSION_NONE && !end->stream
               ? shard_writer_buffer(&end->writer, size)
               : NULL;
}

static int record_extents(struct shard_output *end)
{
    size_t size = end->count * sizeof *end->extents;
    uint64_t offset = atomic_fetch_add(&end->sink->recorded_bytes, size);
    ssize_t n = size > 0 ? pwrite(end->sink->extents, end->extents, size, (off_t)offset) : 0;

    end->count = 0;
    return n < 0 ? -errno : (size_t)n < size ? -ENOSPC : 0;
}

/* Sets the form and the stored length of an extent. Unless it is plain, its blocks are in the
 * output of the compressor. */
static int compress_piece(struct shard_output *end, const void *data, struct extent *extent)
{
    enum compression method = end->compression;
    size_t length = 0;
    int r = 0;

    extent->form = EXTENT_PLAIN;
    extent->stored = extent->length;
    if (method == COMPRESSION_AUTO)
        method = end->writer.measures
                     ? COMPRESSION_NONE
                     : compressor_choose(&end->compressor, data, extent->length, end->writer.speed);
    if (method != COMPRESSION_NONE)
        r = compressor_pack(&end->compressor, method, data, extent->length, &length);
    /* Extents are padded to whole blocks, so compression has to save at least one. */
    if (r < 0 || length == 0 || length + EXTENT_ALIGNMENT > extent->length)
        return r;
    extent->form = method == COMPRESSION_LZ4 ? EXTENT_LZ4 : EXTENT_ZSTD;
    extent->stored = length;
    memset(end->compressor.output + length, 0, extent_padded(extent) - length);
    return 0;
}

static int append_blocks(struct shard_output *end, const void *blocks, struct extent *extent,
                         struct error *error)
{
    int r;

    extent->shard = end->shard;
    if (end->stream) {
        extent->offset = shard_stream_length(end->stream, end->shard);
        return shard_stream_append(end->stream, end->shard, end->writer.fd, blocks,
                                   extent_padded(extent), error);
    }
    extent->offset = end->writer.offset;
    r = shard_writer_append(&end->writer, blocks, extent_padded(extent));
    return r < 0
               ? error_set(error, copy_write_code(r, "snapshot-write"), r, "Can't write bulk data")
               : 0;
}

static int add_output_extent(struct shard_output *end, const struct extent *extent)
{
    if (ARRAY_GROW(end->extents, end->count) < 0)
        return -ENOMEM;
    end->extents[end->count++] = *extent;
    return 0;
}

/* Stores the memory of a piece from `start` to `stop`. `data` is that of the whole piece. */
static int store_part(struct shard_output *end, const struct extent *piece, const char *data,
                      uint64_t start, uint64_t stop, struct error *error)
{
    struct extent extent = {
        .kind = piece->kind, .owner = piece->owner, .start = start, .length = stop - start};
    const void *blocks = data + (start - piece->start);
    int r;

    if (start == stop)
        return 0;
    r = compress_piece(end, blocks, &extent);
    if (extent.form != EXTENT_PLAIN)
        blocks = end->compressor.output;
    if (r < 0 || digest_bytes(blocks, extent_padded(&extent), &extent.digest) < 0)
        return -ENOMEM;
    r = append_blocks(end, blocks, &extent, error);
    return r < 0 ? r : add_output_extent(end, &extent);
}

static int submit_piece(void *context, struct copy_request *request)
{
    struct shard_output *end = context;
    struct extent piece = end->sink->identify(end->sink->context, request->object);
    const struct extent *references = NULL;
    size_t count = 0;
    uint64_t next;

    next = piece.start += request->offset;
    piece.length = request->length;
    piece.form = EXTENT_ZERO;
    if (request->zero)
        return add_output_extent(end, &piece);
    if (end->matcher && piece.kind != EXTENT_FILE)
        count = end->matcher->match(end->matching, &piece, request->buffer, &references);
    for (size_t i = 0; i < count; i++) {
        int r =
            store_part(end, &piece, request->buffer, next, references[i].start, &request->error);

        if (r == 0)
            r = add_output_extent(end, &references[i]);
        if (r < 0)
            return r;
        next = references[i].start + references[i].length;
    }
    return store_part(end, &piece, request->buffer, next, piece.start + piece.length,
                      &request->error);
}

/* The leaf process ends after the job, and its memory with it: the extents of each range are
 * written to the file as soon as the range is complete. */
static int end_range(void *context, void *cursor, const struct copy_range *range, bool complete,
                     struct error *error)
{
    int r = complete ? record_extents(context) : 0;

    (void)cursor;
    (void)range;
    return r < 0 ? error_set(error, "system", r, "Can't record the saved extents") : 0;
}

static void close_shard(void *context)
{
    struct shard_output *end = context;

    if (end->matcher)
        end->matcher->close(end->matching);
    shard_writer_done(&end->writer);
    compressor_done(&end->compressor);
    free(end->extents);
    free(end);
}

int bulk_sink_new(struct bulk_writer *bulk, unsigned threads, bulk_sink_identify identify,
                  void *context, struct bulk_sink **ret_sink, struct error *error)
{
    CLEANUP(free_bulk_sink) struct bulk_sink *sink = allocate(sizeof *sink);
    int r;

    *sink = (struct bulk_sink){.bulk = bulk, .identify = identify, .context = context};
    sink->extents = memfd_create("stasis-extents", MFD_CLOEXEC);
    if (sink->extents < 0)
        return error_set(error, "system", errno, "Can't create a file in memory");
    r = bulk_writer_lend(bulk, threads, &sink->first_shard, error);
    if (r < 0)
        return r;
    sink->threads = threads;
    *ret_sink = STEAL_PTR(sink);
    return 0;
}

struct copy_endpoint bulk_sink_endpoint(struct bulk_sink *sink, enum bulk_zeros zeros)
{
    static const struct copy_endpoint_ops without_zeros = {.open = open_shard,
                                                           .close = close_shard,
                                                           .end = end_range,
                                                           .submit = submit_piece,
                                                           .provide_buffer = provide_buffer,
                                                           .takes_zeros = true};
    static const struct copy_endpoint_ops all = {.open = open_shard,
                                                 .close = close_shard,
                                                 .end = end_range,
                                                 .submit = submit_piece,
                                                 .provide_buffer = provide_buffer};

    return (struct copy_endpoint){.ops = zeros == BULK_OMITS_ZEROS ? &without_zeros : &all,
                                  .context = sink};
}

/* A restore fills memory without an extent with zeros. A missing extent would therefore corrupt the
 * workload silently, so the total length is checked. */
int bulk_sink_register(struct bulk_sink *sink, uint64_t bytes, struct error *error)
{
    struct extent extents[EXTENTS_READ];
    uint64_t found = 0;
    off_t offset = 0;
    ssize_t n;

    while ((n = pread(sink->extents, extents, sizeof extents, offset)) > 0) {
        for (size_t i = 0; i < (size_t)n / sizeof extents[0]; i++) {
            int r = bulk_writer_add(sink->bulk, &extents[i], error);

            if (r < 0)
                return r;
            found += extents[i].length;
        }
        offset += n;
    }
    if (n < 0)
        return error_set(error, "system", errno, "Can't read the saved extents");
    if (found != bytes)
        return error_set(error, "snapshot-extents", ENODATA, "Not all bulk data was saved");
    bulk_writer_return(sink->bulk, sink->first_shard, sink->threads);
    return 0;
}

void bulk_sink_free(struct bulk_sink *sink)
{
    if (!sink)
        return;
    close_fd(&sink->extents);
    free(sink);
}
