/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/pending-pack.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/param.h>

#include "base/basic/array.h"
#include "base/basic/file.h"
#include "base/basic/text.h"

/* The most that a pack needs for a chunk besides its bytes, and for its salt. */
enum {
    CHUNK_EXTRA_BYTES = CHUNK_ALIGNMENT + CIPHER_OVERHEAD_BYTES + sizeof(struct artifact_token)
};

bool pending_pack_has_room(const struct pending_pack *pending, uint32_t length, uint64_t bytes)
{
    return pending->count == 0 || pending->bound + length + CHUNK_EXTRA_BYTES <= bytes;
}

int pending_pack_add(struct pending_pack *pending, const struct pending_chunk *chunk)
{
    const struct chunk *last = pending->count ? &pending->chunks[pending->count - 1].chunk : NULL;
    const bool adjacent = last && last->start + last->length == chunk->chunk.start;

    if (ARRAY_GROW(pending->chunks, pending->count) < 0)
        return -ENOMEM;
    if (chunk->input->stream && (!pending->streamed || chunk->chunk.start < pending->first_start)) {
        pending->streamed = chunk->input;
        pending->first_start = chunk->chunk.start;
    }
    pending->chunks[pending->count++] = *chunk;
    pending->covered += chunk->chunk.length;
    pending->bound +=
        chunk->chunk.length + CIPHER_OVERHEAD_BYTES + (adjacent ? 0 : CHUNK_ALIGNMENT);
    return 0;
}

uint64_t pending_pack_spool_bytes(const struct pending_pack *pending)
{
    return pending->bound + sizeof(struct artifact_token);
}

struct pack_encoder {
    struct pending_pack *pending;
    const struct pack_encoding *encoding;
    struct chunk_coder *coder;
    const struct pack_input *input; /* of `fd` */
    int fd;
    char *buffer;     /* borrowed */
    bool has_encoded; /* so no later chunk is aligned, or stays in its file */
};

static void pack_encoder_done(struct pack_encoder *encoder)
{
    chunk_coder_free(encoder->coder);
    close_fd(&encoder->fd);
}

static int report_no_memory_for_pack(struct error *error)
{
    return error_set(error, "out-of-memory", ENOMEM, "No memory to encode a pack");
}

/* `*ret_data` is valid until the next call. */
static int read_pending_chunk(struct pack_encoder *encoder, const struct pending_chunk *item,
                              const void **ret_data, struct error *error)
{
    const struct pack_input *input = item->input;

    *ret_data = input->stream ? shard_stream_view(input->stream, input->shard, item->chunk.start,
                                                  item->chunk.length)
                              : NULL;
    if (*ret_data)
        return 0;
    *ret_data = encoder->buffer;
    if (encoder->input != item->input) {
        close_fd(&encoder->fd);
        encoder->input = item->input;
        encoder->fd = pack_input_open(item->input, encoder->encoding->directory, error);
    }
    return encoder->fd < 0 ? encoder->fd
                           : pack_input_read(item->input, encoder->fd, encoder->buffer,
                                             item->chunk.length, item->chunk.start, error);
}

static int append_range(struct pack_encoder *encoder, struct transfer_segment range)
{
    struct pending_pack *pending = encoder->pending;
    struct transfer_segment *last =
        pending->range_count ? &pending->ranges[pending->range_count - 1] : NULL;

    pending->object.bytes += range.length;
    if (last && last->fd == range.fd && last->offset + last->length == range.offset) {
        last->length += range.length;
        return 0;
    }
    if (ARRAY_GROW(pending->ranges, pending->range_count) < 0)
        return -ENOMEM;
    pending->ranges[pending->range_count++] = range;
    return 0;
}

static int append_spooled(struct pack_encoder *encoder, const void *data, size_t length,
                          struct error *error)
{
    struct pending_pack *pending = encoder->pending;
    int r = spool_file_write(pending->spool, data, length, pending->spooled);

    if (r < 0)
        return error_set(error, "out-of-memory", r, "Can't keep a pack in memory");
    pending->spooled += length;
    pending->object.bytes += length;
    return 0;
}

/* A chunk keeps its offset within a page, so that a restore can read it from the cache with direct
 * I/O. */
static int append_unchanged(struct pack_encoder *encoder, struct chunk *chunk, const void *data,
                            struct error *error)
{
    static const char zeros[CHUNK_ALIGNMENT];
    const uint64_t gap = (chunk->start - encoder->pending->object.bytes) % CHUNK_ALIGNMENT;
    const struct transfer_segment range = {.offset = chunk->start, .length = chunk->length};
    int r = 0;

    chunk->offset = encoder->pending->object.bytes + gap;
    if (encoder->pending->streamed) {
        r = append_spooled(encoder, zeros, gap, error);
        return r < 0 ? r : append_spooled(encoder, data, chunk->length, error);
    }
    if (gap)
        r = append_range(encoder, (struct transfer_segment){.fd = -1, .length = gap});
    if (r == 0)
        r = append_range(encoder, range);
    return r < 0 ? report_no_memory_for_pack(error) : 0;
}

static int queue_for_cipher(struct pack_encoder *encoder, struct pending_chunk *item,
                            const void *data, struct error *error)
{
    const struct pending_pack *pending = encoder->pending;
    struct chunk *chunk = &item->chunk;
    const int r = chunk_coder_queue(encoder->coder, encoder->encoding->compression, data, chunk);
    size_t length;

    if (r < 0)
        return report_no_memory_for_pack(error);
    chunk->offset = item == pending->chunks ? 0 : item[-1].chunk.offset + item[-1].chunk.stored;
    if (r == 0 && item + 1 < pending->chunks + pending->count)
        return 0;
    data = chunk_coder_flush(encoder->coder, &length);
    return append_spooled(encoder, data, length, error);
}

static int encode_pending_chunk(struct pack_encoder *encoder, struct pending_chunk *item,
                                struct error *error)
{
    const struct pending_pack *pending = encoder->pending;
    struct chunk *chunk = &item->chunk;
    const void *data, *stored;
    int r = read_pending_chunk(encoder, item, &data, error);

    if (r < 0)
        return r;
    if (encoder->encoding->key)
        return queue_for_cipher(encoder, item, data, error);
    if (chunk_encode(encoder->coder, encoder->encoding->compression, data, chunk, &stored) < 0)
        return report_no_memory_for_pack(error);
    encoder->has_encoded |= stored != data || item->input != pending->chunks->input ||
                            pending->range_count + 2 >= TRANSFER_SEGMENTS_MAXIMUM;
    if (!encoder->has_encoded)
        return append_unchanged(encoder, chunk, data, error);
    chunk->offset = pending->object.bytes;
    return append_spooled(encoder, stored, chunk->stored, error);
}

int pending_pack_encode(struct pending_pack *pending, const struct pack_encoding *encoding,
                        struct spool_file *spool, struct error *error)
{
    CLEANUP(free_ptr) char *buffer = malloc(CHUNK_BYTES_MAXIMUM);
    CLEANUP(pack_encoder_done)
    struct pack_encoder encoder = {.pending = pending,
                                   .encoding = encoding,
                                   .coder = chunk_coder_new(encoding->key),
                                   .fd = -1,
                                   .buffer = buffer};
    int r = buffer ? 0 : report_no_memory_for_pack(error);

    pending->spool = spool;
    for (size_t i = 0; r == 0 && i < pending->count; i++)
        r = encode_pending_chunk(&encoder, &pending->chunks[i], error);
    if (r == 0 && encoding->salted) {
        const struct artifact_token salt = artifact_token_new();

        r = append_spooled(&encoder, &salt, sizeof salt, error);
    }
    return r;
}

void pending_pack_done(struct pending_pack *pending)
{
    free(pending->chunks);
    free(pending->ranges);
    *pending = (struct pending_pack){0};
}

int pending_pack_open(const struct pending_pack *pending, int directory,
                      struct upload_body *ret_body, struct error *error)
{
    struct upload_body body = UPLOAD_BODY_INIT;

    if (pending->range_count > 0) {
        body.fd = pack_input_open(pending->chunks->input, directory, error);
        if (body.fd < 0)
            return body.fd;
    }
    body.segments = allocate((pending->range_count + 1) * sizeof *body.segments);
    for (; body.count < pending->range_count; body.count++) {
        body.segments[body.count] = pending->ranges[body.count];
        if (body.segments[body.count].fd == 0)
            body.segments[body.count].fd = body.fd;
    }
    if (pending->spooled > 0)
        body.segments[body.count++] =
            (struct transfer_segment){.fd = pending->spool->fd, .length = pending->spooled};
    *ret_body = body;
    return 0;
}

int upload_body_from(const void *data, size_t length, struct upload_body *ret_body,
                     struct error *error)
{
    CLEANUP(close_fd) int fd = memfd_create("stasis-object", MFD_CLOEXEC);
    int r = fd < 0 ? -errno : file_write_all(fd, data, length);

    if (r < 0)
        return error_set(error, "system", r, "Can't write a file in memory");
    *ret_body = (struct upload_body){
        .fd = fd, .segments = allocate(sizeof *ret_body->segments), .count = 1};
    ret_body->segments[0] = (struct transfer_segment){.fd = steal_fd(&fd), .length = length};
    return 0;
}

void upload_body_done(struct upload_body *body)
{
    close_fd(&body->fd);
    free(body->segments);
    *body = UPLOAD_BODY_INIT;
}
