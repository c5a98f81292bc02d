/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The way of a part through the cache. Until it is finished, it is read from the cache, it waits
 * because another reader has claimed some of its bytes, or it is requested from the store.
 */
#include <errno.h>
#include <string.h>
#include <sys/param.h>

#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "data/blob/file.h"
#include "data/pack/read/private.h"

enum {
    IDLE_PACKS = 3,       /* that a queue keeps open; each has up to three descriptors */
    CLAIM_MSEC = 50,      /* between two attempts to claim what others had claimed */
    TOUCH_USEC = 1000000, /* between two signs of progress for others */
};

/* --- entries --- */

static void close_open_pack(struct open_pack *pack)
{
    blob_close(pack->file);
    cache_entry_close(&pack->entry);
    free(pack);
}

/* Returns NULL if the cache can't have the pack. */
static struct open_pack *use_cached_pack(struct pack_queue *queue, const struct object *object)
{
    struct open_pack *found = NULL;
    unsigned idle = 0;

    for (struct open_pack **link = &queue->packs, *pack; (pack = *link);) {
        if (pack->object != object && (pack->parts > 0 || ++idle <= IDLE_PACKS)) {
            link = &pack->next;
            continue;
        }
        *link = pack->next;
        if (pack->object == object)
            found = pack;
        else
            close_open_pack(pack);
    }
    if (!found) {
        struct cache_entry entry;

        if (cache_entry_open(queue->set->base.cache, object, &entry) < 0)
            return NULL;
        found = allocate(sizeof *found);
        *found = (struct open_pack){.object = object, .entry = entry};
    }
    found->parts++;
    found->next = queue->packs;
    return queue->packs = found;
}

void pack_cache_close(struct pack_queue *queue)
{
    if (queue->local)
        queue->local->blobs->ops->queue_free(queue->local);
    while (queue->packs) {
        struct open_pack *pack = queue->packs;

        queue->packs = pack->next;
        close_open_pack(pack);
    }
}

/* The requests of this queue may be behind those of others, so all bytes of the transfer count. */
void pack_cache_show_progress(struct pack_queue *queue)
{
    const uint64_t received = transfer_counters(queue->set->transfer)->received;
    const uint64_t now = clock_now_usec();

    if (received == queue->received || now < queue->touch_usec + TOUCH_USEC)
        return;
    queue->received = received;
    queue->touch_usec = now;
    for (const struct open_pack *pack = queue->packs; pack; pack = pack->next) {
        if (pack->claims > 0)
            cache_entry_touch(&pack->entry);
    }
}

/* --- parts that the cache lacks --- */

static void wait_for_claimant(struct pack_queue *queue, struct read_part *part)
{
    if (!queue->waiting)
        queue->waiting_end = &queue->waiting;
    part->next = NULL;
    *queue->waiting_end = part;
    queue->waiting_end = &part->next;
}

static enum cache_claim claim_part(const struct pack_queue *queue, const struct read_part *part)
{
    return cache_entry_claim(&part->cached->entry, part->offset, part->length,
                             queue->access == BLOB_AHEAD);
}

static void obtain_missing_part(struct pack_queue *queue, struct read_part *part,
                                enum cache_claim claim)
{
    part->claimed = claim == CACHE_CLAIMED;
    if (part->claimed)
        part->cached->claims++;
    if (claim == CACHE_BUSY)
        wait_for_claimant(queue, part);
    else if (claim == CACHE_REFUSED && queue->access == BLOB_AHEAD)
        read_part_finish(queue, part, 0);
    else
        pack_requests_add(queue, part);
}

void pack_cache_release(struct pack_queue *queue, struct read_part *part, bool accepted)
{
    if (!part->claimed)
        return;
    if (accepted && queue->access == BLOB_AHEAD)
        queue->set->ahead->bytes += (int64_t)part->length;
    cache_entry_release(&part->cached->entry, part->offset, accepted ? part->bytes : NULL,
                        part->length, queue->access == BLOB_AHEAD);
    part->cached->claims--;
    part->claimed = false;
}

/* --- parts that the cache has --- */

/* The checksums of callers find damage, but can be matched on purpose. A command without keys may
 * have read a forged table, and have put its chunks under the name of a signed pack. The cipher
 * does not prevent that, because machines that can't sign have the encryption key, too. */
bool pack_cache_is_trusted(const struct pack_queue *queue, const struct pack_read *read)
{
    const struct pack_set *set = queue->set;

    return read->io->caller_checks && (!set->base.is_signed || set->temporary);
}

static void count_cache_hit(const struct pack_set *set, size_t length)
{
    int_least64_t ahead = set->ahead->bytes, taken;

    do
        taken = MIN(ahead, (int64_t)length);
    while (taken > 0 && !atomic_compare_exchange_weak(&set->ahead->bytes, &ahead, ahead - taken));
    transfer_counters(set->transfer)->cached += length - (size_t)taken;
}

/* A read ahead needs the bytes that the cache has only to check them. */
static bool needs_cached_bytes(const struct pack_queue *queue, const struct read_part *part)
{
    return queue->access != BLOB_AHEAD || !part->read->io->caller_checks;
}

/* `result` is that of reading its bytes. */
static void finish_cached_part(struct pack_queue *queue, struct read_part *part, int result)
{
    struct cache_entry *entry = &part->cached->entry;

    if (result == 0 && needs_cached_bytes(queue, part)) {
        result = part->count > 0
                     ? read_part_decode(queue, part, !pack_cache_is_trusted(queue, part->read))
                     : 0;
        if (result == 0 && queue->access != BLOB_AHEAD)
            count_cache_hit(queue->set, part->length);
    }
    if (result == 0 || result == -ENOMEM || part->count == 0) {
        read_part_finish(queue, part, result);
        return;
    }
    free(STEAL_PTR(part->owned));
    part->bytes = NULL;
    (void)cache_entry_drop(entry, part->offset, part->length);
    obtain_missing_part(queue, part, claim_part(queue, part));
}

static void finish_local_read(struct pack_queue *queue, struct read_part *part, int result)
{
    const struct blob_io *io = &part->from_cache;

    if (result == 0 && io->offset + io->done < part->offset + part->length)
        result = -EIO;
    finish_cached_part(queue, part, result);
}

bool pack_cache_collect(struct pack_queue *queue, bool wait)
{
    struct blob_io *io;

    if (queue->local_pending == 0 ||
        queue->local->blobs->ops->complete(queue->local, wait, &io) < 0)
        return false;
    queue->local_pending--;
    finish_local_read(queue, (struct read_part *)io, io->result);
    return true;
}

/* A cache that has everything is read like a directory. */
static void start_local_read(struct pack_queue *queue, struct read_part *part)
{
    struct blobs *entries = queue->set->entries;
    struct open_pack *pack = part->cached;
    int r = 0;

    if (!pack->file)
        r = blob_open(entries, sha256_to_hex(&part->pack->digest).text, &pack->file);
    if (r == 0 && !queue->local)
        r = entries->ops->queue_new(entries, queue->access, queue->depth, &queue->local);
    while (queue->local_pending >= queue->depth)
        (void)pack_cache_collect(queue, true);
    part->from_cache.blob = pack->file;
    if (r == 0)
        r = entries->ops->read(queue->local, &part->from_cache);
    if (r == BLOB_PENDING)
        queue->local_pending++;
    else
        finish_local_read(queue, part, r);
}

/* Direct reads need whole blocks, and memory that is aligned like them. */
static void read_enclosing_blocks(struct pack_queue *queue, struct read_part *part)
{
    const size_t skipped = part->offset % CACHE_BLOCK;
    const size_t length = roundup(skipped + part->length, (size_t)CACHE_BLOCK);

    part->owned = aligned_alloc(CACHE_BLOCK, length);
    if (!part->owned) {
        read_part_finish(queue, part, -ENOMEM);
        return;
    }
    part->bytes = part->owned + skipped;
    part->from_cache =
        (struct blob_io){.offset = part->offset - skipped, .length = length, .buffer = part->owned};
    start_local_read(queue, part);
}

static void take_cached_part(struct pack_queue *queue, struct read_part *part)
{
    const bool needs_bytes = needs_cached_bytes(queue, part);
    int r;

    /* Reading a file ahead does not fill the buffer. */
    if (queue->set->base.cached && !(needs_bytes && queue->access == BLOB_AHEAD)) {
        read_enclosing_blocks(queue, part);
        return;
    }
    r = needs_bytes ? read_part_provide_memory(queue, part) : 0;
    if (r == 0 && needs_bytes &&
        pread(part->cached->entry.fd, part->bytes, part->length, (off_t)part->offset) !=
            (ssize_t)part->length)
        r = -EIO;
    finish_cached_part(queue, part, r);
}

static void forward_arrived_bytes(struct blob_io *from_cache)
{
    const struct read_part *part = (const struct read_part *)from_cache;
    struct blob_io *io = part->read->io;

    if (io->done < part->position)
        return;
    io->done = part->position + from_cache->done;
    io->arrived(io);
}

bool pack_cache_read_unchanged(struct pack_queue *queue, struct pack_read *read,
                               const struct chunk *first, size_t position, size_t length)
{
    struct blob_io *io = read->io;
    const struct object *object = &((const struct pack_blob *)io->blob)->packs[first->pack];
    const uint64_t offset = first->offset + (io->offset + position - first->start);
    struct open_pack *pack;
    struct read_part *part;

    /* One more copy costs less than reading from a fast disk through the page cache. */
    if (queue->access >= BLOB_DIRECT && (offset | position | length) % CACHE_BLOCK)
        return false;
    pack = use_cached_pack(queue, object);
    if (!pack)
        return false;
    if (!cache_entry_has(&pack->entry, offset, length)) {
        pack->parts--;
        return false;
    }
    part = allocate(sizeof *part);
    *part =
        (struct read_part){.from_cache = {.offset = offset,
                                          .length = length,
                                          .buffer = (char *)io->buffer + position,
                                          .arrived = io->arrived ? forward_arrived_bytes : NULL},
                           .read = read,
                           .pack = object,
                           .offset = offset,
                           .length = length,
                           .position = position,
                           .cached = pack};
    read->parts++;
    io->unchecked = true;
    start_local_read(queue, part);
    return true;
}

/* --- the choice between them --- */

static bool has_part_chunk(const struct read_part *part, size_t index)
{
    const struct chunk *chunk = part->chunks[index];

    return cache_entry_has(&part->cached->entry, chunk->offset, chunk->stored);
}

/* Other readers may have divided the pack in another way, so the cache may have only some of the
 * chunks. */
static void advance_part(struct pack_queue *queue, struct read_part *rest)
{
    struct cache_entry *entry = &rest->cached->entry;

    if (!cache_entry_has(entry, rest->offset, rest->length))
        cache_entry_refresh(entry);
    while (rest) {
        struct read_part *part = rest;
        const bool present = has_part_chunk(part, 0);
        enum cache_claim claim;
        size_t count = 1;

        while (count < part->count && has_part_chunk(part, count) == present)
            count++;
        rest = count < part->count ? read_part_split(part, count) : NULL;
        claim = claim_part(queue, part);
        part->bypasses_cache = claim == CACHE_PRESENT && queue->set->avoids_disk &&
                               !file_page_is_cached(entry->fd, part->offset + part->length / 2);
        if (part->bypasses_cache)
            claim = CACHE_REFUSED;
        queue->has_skipped |= claim == CACHE_PRESENT || claim == CACHE_BUSY;
        if (claim == CACHE_PRESENT)
            take_cached_part(queue, part);
        else
            obtain_missing_part(queue, part, claim);
    }
}

void pack_cache_end_bypass(struct pack_queue *queue, struct read_part *part)
{
    queue->set->avoids_disk = false;
    advance_part(queue, part);
}

void pack_cache_start(struct pack_queue *queue, struct read_part *part)
{
    if (queue->set->base.cache && (part->read->io->caller_checks || !queue->set->temporary))
        part->cached = use_cached_pack(queue, part->pack);
    if (part->cached && whole_pack_start(queue, part))
        return;
    if (!part->cached)
        obtain_missing_part(queue, part, CACHE_REFUSED);
    else if (queue->access == BLOB_AHEAD && queue->set->ahead->yields)
        read_part_finish(queue, part, 0);
    else
        advance_part(queue, part);
}

/* Most claims end with their bytes in the cache. That takes one call for each pack to find out,
 * whereas asking for a claim takes several for each part. */
void pack_cache_poll(struct pack_queue *queue)
{
    const uint64_t now = clock_now_usec();
    const bool claims = now >= queue->claim_usec;
    struct read_part *next;

    if (!queue->waiting || (!queue->cancelled && now < queue->poll_usec))
        return;
    for (struct open_pack *pack = queue->packs; pack; pack = pack->next)
        cache_entry_refresh(&pack->entry);
    next = STEAL_PTR(queue->waiting);
    while (next) {
        struct read_part *part = next;

        next = part->next;
        if (queue->cancelled)
            read_part_finish(queue, part, -ECANCELED);
        else if (claims || has_part_chunk(part, 0))
            advance_part(queue, part);
        else
            wait_for_claimant(queue, part);
    }
    queue->poll_usec = clock_now_usec() + CLAIM_POLL_MSEC * 1000;
    if (claims)
        queue->claim_usec = clock_now_usec() + CLAIM_MSEC * 1000;
}
