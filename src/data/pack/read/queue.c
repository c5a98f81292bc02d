/* SPDX-License-Identifier: Apache-2.0 */
/* A queue of reads. It divides each read into parts, and waits for them. */
#include <errno.h>
#include <string.h>
#include <sys/param.h>

#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "data/pack/read/private.h"

enum {
    WAIT_MSEC = 100,        /* the longest in `complete`, whose caller looks for signals */
    PART_BYTES = 512 << 10, /* stays in the cache of the processor while it arrives */
    LONG_PART_BYTES = 2 << 20,
    SPARE_REQUESTS = 2,
};

/* --- from a read to its parts --- */

/* Returns the end of the chunks from `chunk` on that are unchanged and in one piece in a pack. */
static const struct chunk *skip_unchanged_run(const struct chunk *chunk, const struct chunk *end)
{
    for (chunk++; chunk < end && chunk_is_unchanged(chunk); chunk++) {
        if (chunk->pack != chunk[-1].pack || chunk->offset != chunk[-1].offset + chunk[-1].stored)
            break;
    }
    return chunk;
}

/* Returns true if an earlier read provides the chunk, so that it is not fetched twice. */
static bool share_cut_chunk(struct pack_queue *queue, struct pack_read *read,
                            const struct chunk *chunk)
{
    struct read_part *follower;

    if (chunk == queue->kept.chunk && (read->io->caller_checks || !queue->kept.unchecked)) {
        read->io->unchecked |= queue->kept.unchecked;
        pack_read_take(read, &queue->kept);
        return true;
    }
    if (chunk != queue->last_partial || !queue->leader || queue->leader->result == 0 ||
        (queue->leader->read->io->caller_checks && !read->io->caller_checks))
        return false;
    read->chunks[0] = chunk;
    follower = read_part_new(read, read->chunks, 1);
    follower->next = queue->leader->followers;
    queue->leader->followers = follower;
    return true;
}

/* Handles the chunks that need no decoding. Lists the others, and returns their number. */
static size_t select_read_chunks(struct pack_queue *queue, struct pack_read *read,
                                 const struct chunk *chunk, const struct chunk *end,
                                 const struct chunk **list)
{
    const uint64_t offset = read->io->offset;
    size_t count = 0;

    while (chunk < end) {
        const bool direct = queue->set->base.cached && chunk_is_unchanged(chunk) &&
                            pack_cache_is_trusted(queue, read);
        const struct chunk *next = direct ? skip_unchanged_run(chunk, end) : chunk + 1;
        const size_t position = MAX(chunk->start, offset) - offset;
        const size_t length =
            MIN(next[-1].start + next[-1].length - offset, read->length) - position;

        if (chunk->form == CHUNK_ZERO) {
            if (queue->access != BLOB_AHEAD)
                memset((char *)read->io->buffer + position, 0, length);
        } else if (!direct || !pack_cache_read_unchanged(queue, read, chunk, position, length)) {
            for (; chunk < next; chunk++)
                list[count++] = chunk;
        }
        chunk = next;
    }
    return count;
}

static int compare_pack_positions(const void *left, const void *right)
{
    const struct chunk *a = *(const struct chunk *const *)left;
    const struct chunk *b = *(const struct chunk *const *)right;

    if (a->pack != b->pack)
        return a->pack < b->pack ? -1 : 1;
    if (a->offset != b->offset)
        return a->offset < b->offset ? -1 : 1;
    return (a > b) - (a < b);
}

/* Returns how many of the sorted chunks form the next part. A chunk that another read needs too is
 * a part of its own while it may have to be fetched, so that the two can share it. */
static size_t count_part_chunks(const struct pack_queue *queue, const struct pack_read *read,
                                const struct chunk **chunks, size_t count)
{
    /* A read that repairs the cache has short parts, because a damaged one is fetched again. */
    const bool cached = queue->set->base.cached && read->io->caller_checks;
    /* The chunks of a short part would leave many lanes of SHA-256 empty. */
    const bool in_lanes =
        read->io->caller_checks && !queue->set->trusts_store && sha256_lanes() > 1;
    const struct chunk *first = chunks[0];
    const uint64_t limit = first->offset + (cached || in_lanes ? LONG_PART_BYTES : PART_BYTES);
    uint64_t end = first->offset + first->stored;
    size_t n = 1;

    for (; n < count && chunks[n]->pack == first->pack && chunks[n]->offset <= end; n++) {
        const uint64_t next_end = chunks[n]->offset + chunks[n]->stored;

        if (!cached && (pack_read_is_partial(read, first) || pack_read_is_partial(read, chunks[n])))
            break;
        if (next_end > MAX(end, limit))
            break;
        end = MAX(end, next_end);
    }
    return n;
}

static int start_read_parts(struct pack_queue *queue, struct pack_read *read)
{
    const struct blob_io *io = read->io;
    const struct chunk *first = chunk_at(io->blob->chunks, io->offset);
    const struct chunk *last = chunk_at(io->blob->chunks, io->offset + read->length - 1);
    const struct chunk **list;
    size_t count;

    list = read->chunks = calloc((size_t)(last - first) + 1, sizeof(const struct chunk *));
    if (!list)
        return -ENOMEM;
    if (pack_read_is_partial(read, first) && share_cut_chunk(queue, read, first)) {
        first++;
        list++;
    }
    if (last != queue->last_partial) {
        queue->last_partial = pack_read_is_partial(read, last) ? last : NULL;
        queue->leader = NULL;
    }
    count = select_read_chunks(queue, read, first, last + 1, list);
    qsort((void *)list, count, sizeof(const struct chunk *), compare_pack_positions);
    for (size_t i = 0, n; i < count; i += n) {
        n = count_part_chunks(queue, read, list + i, count - i);
        pack_cache_start(queue, read_part_new(read, list + i, n));
    }
    return 0;
}

/* --- the queue --- */

static int deliver_read(struct pack_read *read)
{
    struct blob_io *io = read->io;

    io->done = MAX(io->done, read->valid_bytes);
    io->result = read->result;
    free((void *)read->chunks);
    free(read);
    return io->result;
}

static void advance_queue(struct pack_queue *queue)
{
    if (atomic_load(&queue->cancel_requested))
        pack_requests_cancel(queue);
    pack_cache_poll(queue);
    pack_requests_send(queue, true);
    pack_requests_collect(queue, 0);
    while (pack_cache_collect(queue, false))
        ;
    pack_requests_send(queue, true); /* those that were wrong */
    pack_cache_show_progress(queue);
}

static void await_any_part(struct pack_queue *queue)
{
    if (queue->local_pending > 0)
        (void)pack_cache_collect(queue, true);
    else if (queue->pending > 0)
        pack_requests_collect(queue,
                              queue->waiting || queue->arrived ? CLAIM_POLL_MSEC : WAIT_MSEC);
    else
        clock_sleep_msec(CLAIM_POLL_MSEC);
}

/* A whole pack is larger than the read that fetches it, and needs memory of its own. */
static void await_room_for_packs(struct pack_queue *queue)
{
    const uint64_t room = (uint64_t)queue->depth * BLOB_REMOTE_READ_BYTES;

    while (queue->whole_bytes > room) {
        advance_queue(queue);
        if (queue->whole_bytes > room)
            await_any_part(queue);
    }
}

int pack_queue_read(struct blob_queue *base, struct blob_io *io)
{
    struct pack_queue *queue = (struct pack_queue *)base;
    const struct pack_blob *blob = (const struct pack_blob *)io->blob;
    const uint64_t size = blob->data ? blob->length : io->blob->chunks->bytes;
    const size_t length = io->offset < size ? MIN(io->length, size - io->offset) : 0;
    struct pack_read *read;

    if (blob->data && length > 0)
        memcpy(io->buffer, blob->data + io->offset, io->done = length);
    if (blob->data)
        return 0;
    await_room_for_packs(queue);
    read = allocate(sizeof *read);
    *read = (struct pack_read){.io = io, .length = length, .parts = 1, .valid_bytes = length};
    if (length > 0 && start_read_parts(queue, read) < 0)
        *read = (struct pack_read){.io = io, .parts = 1, .result = -ENOMEM};
    pack_requests_send(queue, false);
    if (--read->parts > 0)
        return BLOB_PENDING;
    /* The caller does not wait as long as the cache has its reads, and others may wait for ours. */
    if (queue->pending > 0 || queue->unsent) {
        pack_requests_send(queue, true);
        pack_requests_collect(queue, 0);
        pack_cache_show_progress(queue);
    }
    return deliver_read(read);
}

/* The store should have its next requests at hand, also when it tries more connections. */
bool pack_queue_is_saturated(struct blob_queue *base, unsigned threads)
{
    struct pack_queue *queue = (struct pack_queue *)base;
    const size_t share = howmany((size_t)transfer_width(queue->set->transfer), threads);
    const size_t enough = 2 * share + SPARE_REQUESTS;

    queue->saturation = queue->pending >= enough ? enough : 0;
    return queue->saturation > 0;
}

int pack_queue_complete(struct blob_queue *base, bool wait, struct blob_io **ret_io)
{
    struct pack_queue *queue = (struct pack_queue *)base;
    const uint64_t end = clock_now_usec() + WAIT_MSEC * 1000;
    struct pack_read *read;

    while (!queue->finished) {
        advance_queue(queue);
        if (queue->finished)
            break;
        if (queue->pending < queue->saturation) {
            queue->saturation = 0;
            return -EAGAIN;
        }
        if (!wait || clock_now_usec() >= end)
            return -EAGAIN;
        await_any_part(queue);
    }
    read = queue->finished;
    queue->finished = read->next;
    *ret_io = read->io;
    (void)deliver_read(read);
    return 0;
}

void pack_queue_cancel(struct blob_queue *base)
{
    atomic_store(&((struct pack_queue *)base)->cancel_requested, true);
}

int pack_queue_new(struct blobs *blobs, enum blob_access access, unsigned depth,
                   struct blob_queue **ret_queue)
{
    struct pack_queue *queue = allocate(sizeof *queue);

    queue->base.blobs = blobs;
    queue->set = (struct pack_set *)blobs;
    queue->access = access;
    queue->depth = MAX(depth, 1);
    *ret_queue = &queue->base;
    return 0;
}

void pack_queue_free(struct blob_queue *base)
{
    struct pack_queue *queue = (struct pack_queue *)base;

    free_transfer_channel(&queue->channel);
    pack_cache_close(queue);
    chunk_coder_free(queue->coder);
    free(queue->kept.bytes);
    free(queue->scratch.bytes);
    free(queue);
}
