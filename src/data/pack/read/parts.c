/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of a read: their memory, how their chunks are decoded, and their end. */
#include <errno.h>
#include <string.h>
#include <sys/param.h>

#include "base/basic/text.h"
#include "data/pack/read/private.h"

bool pack_read_is_partial(const struct pack_read *read, const struct chunk *chunk)
{
    return chunk->start < read->io->offset ||
           chunk->start + chunk->length > read->io->offset + read->length;
}

static size_t locate_in_read(const struct pack_read *read, const struct chunk *chunk)
{
    return MAX(chunk->start, read->io->offset) - read->io->offset;
}

void pack_read_take(const struct pack_read *read, const struct partial_chunk *cut)
{
    const size_t position = locate_in_read(read, cut->chunk);
    const size_t skipped = read->io->offset + position - cut->chunk->start;

    memcpy((char *)read->io->buffer + position, cut->bytes + skipped,
           MIN(cut->chunk->length - skipped, read->length - position));
}

static void set_part_chunks(struct read_part *part, const struct chunk **chunks, size_t count)
{
    part->chunks = chunks;
    part->count = count;
    part->offset = chunks[0]->offset;
    part->length = 0;
    part->position = SIZE_MAX;
    for (size_t i = 0; i < count; i++) {
        part->length = MAX(part->length, chunks[i]->offset + chunks[i]->stored - part->offset);
        part->position = MIN(part->position, locate_in_read(part->read, chunks[i]));
    }
}

struct read_part *read_part_new(struct pack_read *read, const struct chunk **chunks, size_t count)
{
    struct read_part *part = allocate(sizeof *part);

    part->read = read;
    part->pack = &((const struct pack_blob *)read->io->blob)->packs[chunks[0]->pack];
    set_part_chunks(part, chunks, count);
    read->parts++;
    return part;
}

struct read_part *read_part_split(struct read_part *part, size_t count)
{
    struct read_part *rest = read_part_new(part->read, part->chunks + count, part->count - count);

    set_part_chunks(part, part->chunks, count);
    rest->cached = part->cached;
    if (rest->cached)
        rest->cached->parts++;
    return rest;
}

/* Whether the range of the pack is also a range of the read. */
static bool needs_no_decoding(const struct read_part *part)
{
    const struct chunk *first = part->chunks[0];

    for (size_t i = 0; i < part->count; i++) {
        const struct chunk *chunk = part->chunks[i];

        if (!chunk_is_unchanged(chunk) || pack_read_is_partial(part->read, chunk) ||
            chunk->offset - first->offset != chunk->start - first->start)
            return false;
    }
    return true;
}

int read_part_provide_memory(const struct pack_queue *queue, struct read_part *part)
{
    if (part->bytes)
        return 0;
    /* The many buffers of reads ahead would each need pages, which these few use again. */
    if (queue->access != BLOB_AHEAD && needs_no_decoding(part))
        part->bytes = (char *)part->read->io->buffer + locate_in_read(part->read, part->chunks[0]);
    else
        part->bytes = part->owned = malloc(part->length);
    return part->bytes ? 0 : -ENOMEM;
}

static int decode_cut_chunk(struct pack_queue *queue, const struct read_part *part,
                            const struct chunk *chunk, const void *stored, bool check)
{
    struct partial_chunk *cut = chunk == queue->last_partial ? &queue->kept : &queue->scratch;
    int r;

    cut->chunk = NULL;
    if (cut->size < chunk->length) {
        free(cut->bytes);
        cut->bytes = malloc(chunk->length);
        cut->size = cut->bytes ? chunk->length : 0;
    }
    r = cut->bytes ? chunk_decode(queue->coder, chunk, stored, cut->bytes, check) : -ENOMEM;
    if (r < 0)
        return r;
    cut->chunk = chunk;
    cut->unchecked = !check;
    pack_read_take(part->read, cut);
    for (const struct read_part *other = part->followers; other; other = other->next) {
        other->read->io->unchecked |= !check;
        pack_read_take(other->read, cut);
    }
    return 0;
}

/* Compares the decoded chunks that a read wants whole with their digests. Returns the position of
 * the first wrong one in the read, or SIZE_MAX. */
static size_t check_whole_chunks(struct pack_queue *queue, const struct read_part *part)
{
    const struct pack_read *read = part->read;
    CLEANUP(free_ptr) struct sha256_text *texts = allocate(part->count * sizeof *texts);
    size_t count = 0, failed = SIZE_MAX;

    for (size_t i = 0; i < part->count; i++) {
        const struct chunk *chunk = part->chunks[i];

        if (!pack_read_is_partial(read, chunk))
            texts[count++] =
                (struct sha256_text){.data = (char *)read->io->buffer + locate_in_read(read, chunk),
                                     .length = chunk->length};
    }
    chunk_coder_digest_each(queue->coder, texts, count);
    for (size_t i = 0, n = 0; i < part->count; i++) {
        const struct chunk *chunk = part->chunks[i];

        if (!pack_read_is_partial(read, chunk) && !sha256_equal(&texts[n++].digest, &chunk->digest))
            failed = MIN(failed, locate_in_read(read, chunk));
    }
    return failed;
}

int read_part_decode(struct pack_queue *queue, struct read_part *part, bool check)
{
    const struct pack_read *read = part->read;
    const bool is_object = ((const struct pack_blob *)read->io->blob)->is_object;
    size_t failed = SIZE_MAX;

    read->io->unchecked |= !check;
    /* A queue reads either objects or files. */
    if (!queue->coder)
        queue->coder = chunk_coder_new(is_object ? NULL : queue->set->key);
    for (size_t i = 0; i < part->count; i++) {
        const struct chunk *chunk = part->chunks[i];
        const char *stored = part->bytes + (chunk->offset - part->offset);
        const size_t position = locate_in_read(read, chunk);
        int r = pack_read_is_partial(read, chunk)
                    ? decode_cut_chunk(queue, part, chunk, stored, check)
                    : chunk_decode(queue->coder, chunk, stored, (char *)read->io->buffer + position,
                                   false);

        if (r == -ENOMEM)
            return r;
        if (r < 0)
            failed = MIN(failed, position);
    }
    if (check) {
        const size_t wrong = check_whole_chunks(queue, part);

        failed = MIN(failed, wrong);
    }
    if (failed == SIZE_MAX)
        return 0;
    part->position = failed;
    return -EBADMSG;
}

static void finish_single_part(struct pack_queue *queue, struct read_part *part, int result)
{
    struct pack_read *read = part->read;

    if (result < 0) {
        /* Only after a complete answer is it known which chunks are sound. */
        if (result != -EBADMSG && part->count > 0)
            set_part_chunks(part, part->chunks, part->count);
        read->valid_bytes = MIN(read->valid_bytes, part->position);
        /* Nothing is known about the rest of a read if the store has failed. */
        if (read->result == 0 || result == -EREMOTEIO)
            read->result = result;
    }
    if (part->cached)
        part->cached->parts--;
    if (part->whole)
        queue->whole_bytes -= part->length;
    free(part->owned);
    free(part);
    if (--read->parts > 0)
        return;
    if (!queue->finished)
        queue->finished_end = &queue->finished;
    *queue->finished_end = read;
    queue->finished_end = &read->next;
}

void read_part_finish(struct pack_queue *queue, struct read_part *part, int result)
{
    struct read_part *next = part->followers;

    if (queue->leader == part)
        queue->leader = NULL;
    finish_single_part(queue, part, result);
    while ((part = next)) {
        next = part->next;
        finish_single_part(queue, part, result);
    }
}
