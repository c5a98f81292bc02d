/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/draft.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/param.h>

#include "base/basic/array.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/format/layout.h"

/* The most that a pack needs for a chunk besides its bytes, and for its salt. */
enum {
    CHUNK_EXTRA_BYTES = PACK_PAGE_BYTES + CIPHER_OVERHEAD_BYTES + sizeof(struct artifact_token)
};

bool draft_has_room(const struct pack_draft *draft, uint32_t length, uint64_t bytes)
{
    return draft->count == 0 || draft->bound + length + CHUNK_EXTRA_BYTES <= bytes;
}

int draft_add(struct pack_draft *draft, const struct draft_chunk *chunk)
{
    const struct chunk *last = draft->count ? &draft->chunks[draft->count - 1].chunk : NULL;
    const bool adjacent = last && last->start + last->length == chunk->chunk.start;

    if (ARRAY_GROW(draft->chunks, draft->count) < 0)
        return -ENOMEM;
    draft->chunks[draft->count++] = *chunk;
    draft->covered += chunk->chunk.length;
    draft->bound += chunk->chunk.length + CIPHER_OVERHEAD_BYTES + (adjacent ? 0 : PACK_PAGE_BYTES);
    return 0;
}

struct pack_encoder {
    struct pack_draft *draft;
    const struct draft_encoding *encoding;
    struct chunk_coder *coder;
    struct sha256_state *digest;
    const struct pack_input *input; /* of `fd` */
    int fd, spool;
    char *buffer; /* borrowed */
};

static void pack_encoder_done(struct pack_encoder *encoder)
{
    chunk_coder_free(encoder->coder);
    sha256_free(encoder->digest);
    close_fd(&encoder->fd);
}

static int report_no_memory_for_pack(struct error *error)
{
    return error_set(error, "out-of-memory", ENOMEM, "No memory to encode a pack");
}

static int read_drafted(struct pack_encoder *encoder, const struct draft_chunk *drafted,
                        struct error *error)
{
    if (encoder->input != drafted->input) {
        close_fd(&encoder->fd);
        encoder->input = drafted->input;
        encoder->fd = pack_input_open(drafted->input, encoder->encoding->directory, error);
    }
    return encoder->fd < 0 ? encoder->fd
                           : pack_input_read(drafted->input, encoder->fd, encoder->buffer,
                                             drafted->chunk.length, drafted->chunk.start, error);
}

static int append_range(struct pack_encoder *encoder, struct transfer_segment range,
                        const void *data)
{
    struct pack_draft *draft = encoder->draft;
    struct transfer_segment *last =
        draft->range_count ? &draft->ranges[draft->range_count - 1] : NULL;

    sha256_update(encoder->digest, data, range.length);
    draft->object.bytes += range.length;
    if (last && last->fd == range.fd && last->offset + last->length == range.offset) {
        last->length += range.length;
        return 0;
    }
    if (ARRAY_GROW(draft->ranges, draft->range_count) < 0)
        return -ENOMEM;
    draft->ranges[draft->range_count++] = range;
    return 0;
}

/* A chunk keeps its offset within a page, so that a restore can read it from the cache with direct
 * I/O. */
static int append_unchanged(struct pack_encoder *encoder, struct chunk *chunk, struct error *error)
{
    static const char zeros[PACK_PAGE_BYTES];
    const uint64_t gap = (chunk->start - encoder->draft->object.bytes) % PACK_PAGE_BYTES;
    const struct transfer_segment range = {.offset = chunk->start, .length = chunk->length};
    int r =
        gap ? append_range(encoder, (struct transfer_segment){.fd = -1, .length = gap}, zeros) : 0;

    chunk->offset = encoder->draft->object.bytes;
    if (r == 0)
        r = append_range(encoder, range, encoder->buffer);
    return r < 0 ? report_no_memory_for_pack(error) : 0;
}

static int append_spooled(struct pack_encoder *encoder, const void *data, size_t length,
                          struct error *error)
{
    struct pack_draft *draft = encoder->draft;
    int r = file_write_at(encoder->spool, data, length, draft->spooled);

    if (r < 0)
        return error_set(error, snapshot_write_code(r), r,
                         "Can't write a pack to the scratch directory");
    sha256_update(encoder->digest, data, length);
    draft->spooled += length;
    draft->object.bytes += length;
    return 0;
}

static int encode_drafted(struct pack_encoder *encoder, struct draft_chunk *drafted,
                          struct error *error)
{
    const struct pack_draft *draft = encoder->draft;
    struct chunk *chunk = &drafted->chunk;
    const void *stored;
    int r = read_drafted(encoder, drafted, error);

    if (r < 0)
        return r;
    if (chunk_encode(encoder->coder, encoder->encoding->compression, encoder->buffer, chunk,
                     &stored) < 0)
        return report_no_memory_for_pack(error);
    if (stored == encoder->buffer && draft->spooled == 0 &&
        drafted->input == draft->chunks->input &&
        draft->range_count + 2 < TRANSFER_SEGMENTS_MAXIMUM)
        return append_unchanged(encoder, chunk, error);
    chunk->offset = draft->object.bytes;
    return append_spooled(encoder, stored, chunk->stored, error);
}

int draft_encode(struct pack_draft *draft, const struct draft_encoding *encoding, int spool,
                 struct error *error)
{
    CLEANUP(free_ptr) char *buffer = malloc(CHUNK_BYTES_MAXIMUM);
    CLEANUP(pack_encoder_done)
    struct pack_encoder encoder = {.draft = draft,
                                   .encoding = encoding,
                                   .coder = chunk_coder_new(encoding->key),
                                   .digest = sha256_begin(),
                                   .fd = -1,
                                   .spool = spool,
                                   .buffer = buffer};
    int r = buffer ? 0 : report_no_memory_for_pack(error);

    for (size_t i = 0; r == 0 && i < draft->count; i++)
        r = encode_drafted(&encoder, &draft->chunks[i], error);
    if (r == 0 && encoding->salted) {
        const struct artifact_token salt = artifact_token_new();

        r = append_spooled(&encoder, &salt, sizeof salt, error);
    }
    draft->object.digest = sha256_finish(encoder.digest);
    return r;
}

void draft_done(struct pack_draft *draft)
{
    free(draft->chunks);
    free(draft->ranges);
    *draft = (struct pack_draft){0};
}

int draft_open(const struct pack_draft *draft, int directory, int spool,
               struct draft_body *ret_body, struct error *error)
{
    struct draft_body body = DRAFT_BODY_INIT;

    if (draft->range_count > 0) {
        body.fd = pack_input_open(draft->chunks->input, directory, error);
        if (body.fd < 0)
            return body.fd;
    }
    body.segments = allocate((draft->range_count + 1) * sizeof *body.segments);
    for (; body.count < draft->range_count; body.count++) {
        body.segments[body.count] = draft->ranges[body.count];
        if (body.segments[body.count].fd == 0)
            body.segments[body.count].fd = body.fd;
    }
    if (draft->spooled > 0)
        body.segments[body.count++] =
            (struct transfer_segment){.fd = spool, .length = draft->spooled};
    *ret_body = body;
    return 0;
}

int draft_body_from(const void *data, size_t length, struct draft_body *ret_body,
                    struct error *error)
{
    CLEANUP(close_fd) int fd = memfd_create("stasis-object", MFD_CLOEXEC);
    int r = fd < 0 ? -errno : file_write_all(fd, data, length);

    if (r < 0)
        return error_set(error, "system", r, "Can't write a file in memory");
    *ret_body =
        (struct draft_body){.fd = fd, .segments = allocate(sizeof *ret_body->segments), .count = 1};
    ret_body->segments[0] = (struct transfer_segment){.fd = steal_fd(&fd), .length = length};
    return 0;
}

void draft_body_done(struct draft_body *body)
{
    close_fd(&body->fd);
    free(body->segments);
    *body = DRAFT_BODY_INIT;
}
