/* SPDX-License-Identifier: Apache-2.0 */
/* Gets parts from the store: joins neighbours into one request, and verifies each chunk. */
#include <errno.h>
#include <string.h>
#include <sys/param.h>

#include "base/basic/text.h"
#include "data/pack/read/private.h"

enum {
    /* The speed of a store comes from the number of requests, so those for different reads stay
     * small. The caller has chosen the size of one read. */
    JOINED_BYTES_MAXIMUM = 256 << 10,
    REQUEST_BYTES_MAXIMUM = 8 << 20,
    WHOLE_REQUEST_BYTES = 4 << 20, /* the most for a whole pack */
    GAP_SHARE = 8,         /* a request has at most so small a share of bytes that nobody wants */
    OBJECT_REQUESTS = 128, /* the most for a manifest or a table */
};

struct pack_request {
    struct transfer_request base; /* has to be first */
    struct pack_queue *queue;
    struct read_part *parts; /* in the order of the pack */
    struct read_part *arriving;
};

bool pack_store_is_trusted(const struct pack_queue *queue, const struct pack_read *read)
{
    return queue->set->trusts_store && read->io->caller_checks;
}

/* A read ahead needs no decoded bytes, unless it has to check them. */
static int accept_part(struct pack_queue *queue, struct read_part *part)
{
    const bool trusted = pack_store_is_trusted(queue, part->read);

    return trusted && queue->access == BLOB_AHEAD ? 0 : read_part_decode(queue, part, !trusted);
}

/* Only the parts that are arriving have memory of their own. */
static void end_part_attempt(struct pack_queue *queue, struct read_part *part)
{
    if (part->result == 0)
        pack_cache_release(queue, part, true);
    free(STEAL_PTR(part->owned));
    part->bytes = NULL;
}

/* The transfer process can still change `data`, so the copy is decoded and checked. */
static void receive_parts(struct transfer_request *base, uint64_t offset, const void *data,
                          size_t length)
{
    struct pack_request *request = (struct pack_request *)base;
    const uint64_t start = base->offset + offset, end = start + length;

    while (request->arriving && request->arriving->offset < end) {
        struct read_part *part = request->arriving;
        const uint64_t from = MAX(start, part->offset);
        const uint64_t to = MIN(end, part->offset + part->length);

        if (part->result == -ENOMEM || read_part_provide_memory(request->queue, part) < 0) {
            part->result = -ENOMEM;
        } else {
            memcpy(part->bytes + (from - part->offset), (const char *)data + (from - start),
                   to - from);
            part->received += to - from;
        }
        if (part->received == part->length && !part->whole) {
            part->result = accept_part(request->queue, part);
            end_part_attempt(request->queue, part);
        }
        if (to < part->offset + part->length)
            return;
        request->arriving = part->next;
    }
}

void pack_requests_add(struct pack_queue *queue, struct read_part *part)
{
    if (!queue->unsent)
        queue->unsent_end = &queue->unsent;
    part->next = NULL;
    part->begins_request = queue->has_skipped;
    queue->has_skipped = false;
    part->received = 0;
    part->result = -EINPROGRESS;
    *queue->unsent_end = part;
    queue->unsent_end = &part->next;
    queue->unsent_bytes += part->length;
    if (part->count == 1 && part->chunks[0] == queue->last_partial)
        queue->leader = part;
}

/* Returns the last part that one request gets together with the first. Padding is no gap. */
static struct read_part *find_last_joined(struct read_part *first)
{
    struct read_part *last = first;
    uint64_t wanted = first->length, gaps = 0;

    for (struct read_part *next; (next = last->next); last = next) {
        const uint64_t end = last->offset + last->length;

        if (next->pack != last->pack || next->attempts != last->attempts || next->begins_request ||
            next->offset < end ||
            next->offset + next->length - first->offset >
                (next->read == first->read ? REQUEST_BYTES_MAXIMUM : JOINED_BYTES_MAXIMUM))
            break;
        wanted += next->length;
        gaps += next->offset - end < CHUNK_ALIGNMENT ? 0 : next->offset - end;
        if (gaps > wanted / GAP_SHARE)
            break;
    }
    return last;
}

static void request_range(struct pack_queue *queue, struct read_part *parts, uint64_t offset,
                          uint64_t length)
{
    struct pack_request *request = allocate(sizeof *request);

    *request = (struct pack_request){
        .base = transfer_get_request(parts->pack, offset, length, parts->attempts, receive_parts),
        .queue = queue,
        .parts = parts,
        .arriving = parts};
    for (struct read_part *part = parts; part; part = part->next)
        part->requests++;
    queue->pending++;
    transfer_submit(queue->channel, &request->base);
}

/* Sends the first unsent part together with its neighbours. All else waits for a table, so that
 * comes over many connections. */
static void send_next_request(struct pack_queue *queue)
{
    struct read_part *first = queue->unsent, *last = find_last_joined(first);
    const uint64_t end = last->offset + last->length;
    uint64_t step = end - first->offset;

    if (((const struct pack_blob *)first->read->io->blob)->is_object)
        step = MAX(howmany(step, OBJECT_REQUESTS), JOINED_BYTES_MAXIMUM);
    else if (first->whole)
        step = howmany(step, howmany(step, WHOLE_REQUEST_BYTES));
    queue->unsent = STEAL_PTR(last->next);
    for (uint64_t offset = first->offset; offset < end; offset += step)
        request_range(queue, first, offset, MIN(step, end - offset));
}

static int open_request_channel(struct pack_queue *queue)
{
    struct error error = ERROR_INIT;
    int r;

    if (queue->cancelled)
        return -ECANCELED;
    if (queue->channel)
        return 0;
    r = transfer_channel_new(queue->set->transfer, &queue->channel, &error);
    return r < 0 ? pack_set_fail(queue->set, r, &error) : 0;
}

static void finish_requested_part(struct pack_queue *queue, struct read_part *part, int result)
{
    pack_faults_record(queue->set, part);
    pack_cache_release(queue, part, false);
    read_part_finish(queue, part, result);
}

void pack_requests_send(struct pack_queue *queue, bool all)
{
    int r;

    if (!queue->unsent || (!all && queue->unsent_bytes < JOINED_BYTES_MAXIMUM))
        return;
    queue->unsent_bytes = 0;
    r = open_request_channel(queue);
    while (r == 0 && queue->unsent)
        send_next_request(queue);
    while (queue->unsent) {
        struct read_part *part = queue->unsent;

        queue->unsent = part->next;
        finish_requested_part(queue, part, r);
    }
}

/* Returns the result of a part that has not arrived completely; 0: the request has not failed. */
static int result_of_request(struct pack_queue *queue, struct transfer_request *request)
{
    if (queue->cancelled)
        return -ECANCELED;
    if (request->result == 0 || request->result == -ENOENT)
        return request->result;
    return pack_set_fail(queue->set, request->result, &request->error);
}

static void repeat_or_finish(struct pack_queue *queue, struct read_part *part)
{
    if ((part->result == -EBADMSG || part->result == -ENOENT) &&
        ++part->attempts < TRANSFER_GET_ATTEMPTS)
        pack_requests_add(queue, part);
    else if (part->result < 0 && part->bypasses_cache && !queue->cancelled)
        pack_cache_end_bypass(queue, part);
    else if (part->result == -EBADMSG && part->whole)
        whole_pack_give_up(queue, part);
    else
        finish_requested_part(queue, part, part->result);
}

static void finish_whole_packs(struct pack_queue *queue)
{
    for (struct read_part *next = whole_packs_check(queue), *part; (part = next);) {
        next = part->next;
        end_part_attempt(queue, part);
        repeat_or_finish(queue, part);
    }
}

static void finish_request(struct pack_queue *queue, struct pack_request *request)
{
    const int failure = result_of_request(queue, &request->base);

    while (request->parts) {
        struct read_part *part = request->parts;

        request->parts = part->next;
        if (part->result < 0 && part->result != -EREMOTEIO && failure < 0)
            part->result = failure;
        if (--part->requests > 0)
            continue;
        if (part->whole && part->result == -EINPROGRESS && part->received == part->length)
            whole_pack_add_arrived(queue, part);
        else
            repeat_or_finish(queue, part);
    }
    queue->pending--;
    error_done(&request->base.error);
    free(request);
}

void pack_requests_collect(struct pack_queue *queue, int timeout_msec)
{
    struct transfer_request *request;

    while (queue->pending > 0 && (request = transfer_complete(queue->channel, timeout_msec))) {
        finish_request(queue, (struct pack_request *)request);
        finish_whole_packs(queue);
        timeout_msec = 0;
    }
    finish_whole_packs(queue);
}

void pack_requests_cancel(struct pack_queue *queue)
{
    if (queue->channel && !queue->cancelled)
        transfer_cancel(queue->channel);
    queue->cancelled = true;
}
