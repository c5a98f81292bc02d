/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads ahead only fill the cache. To check a chunk they would have to decode it, and its reader
 * would then decode it again. So they fetch a well compressed pack whole, and compare it with the
 * digest that names it. That also hashes fewer bytes, and takes far fewer requests.
 */
#include <errno.h>

#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "data/pack/read/private.h"

enum {
    WHOLE_BYTES_MAXIMUM = 32 << 20,
    COMPRESSION_MINIMUM = 2,
    UNUSED_SHARE = 16, /* at most so small a share of the pack is of other snapshots */
    /* A pack waits for others, because their digests may be calculated side by side. */
    CHECKED_TOGETHER = 8,
    CHECK_USEC = 100000,
};

struct pack_use {
    uint64_t end; /* of the last chunk that was counted; one that is used again comes before it */
    uint64_t stored, decoded;
};

void whole_packs_choose(struct pack_set *set)
{
    const size_t count = set->objects->pack_count;
    CLEANUP(free_ptr) struct pack_use *uses = allocate((count + 1) * sizeof *uses);

    for (size_t i = 0; i < set->table.chunk_count; i++) {
        const struct chunk *chunk = &set->table.chunks[i];
        struct pack_use *use = &uses[chunk->pack];

        if (chunk->form == CHUNK_ZERO || chunk->offset < use->end)
            continue;
        use->end = chunk->offset + chunk->stored;
        use->stored += chunk->stored;
        use->decoded += chunk->length;
    }
    set->ways = allocate((count + 1) * sizeof *set->ways);
    for (size_t i = 0; i < count; i++) {
        const uint64_t bytes = set->objects->packs[i].bytes;

        if (bytes <= WHOLE_BYTES_MAXIMUM && uses[i].stored >= bytes - bytes / UNUSED_SHARE &&
            uses[i].decoded >= COMPRESSION_MINIMUM * bytes)
            set->ways[i] = PACK_WHOLE;
    }
}

bool whole_pack_start(struct pack_queue *queue, struct read_part *part)
{
    struct cache_entry *entry = &part->cached->entry;
    _Atomic(enum pack_way) *way;

    if (queue->access != BLOB_AHEAD || !queue->set->ways)
        return false;
    way = &queue->set->ways[part->chunks[0]->pack];
    if (*way == PACK_BEGUN) {
        read_part_finish(queue, part, 0);
        return true;
    }
    if (*way != PACK_WHOLE)
        return false;
    cache_entry_refresh(entry);
    if (entry->present.count > 0 ||
        cache_entry_claim(entry, 0, part->pack->bytes, true) != CACHE_CLAIMED)
        return false;
    *way = PACK_BEGUN;
    part->whole = part->claimed = true;
    part->cached->claims++;
    part->count = 0;
    part->offset = 0;
    part->length = part->pack->bytes;
    queue->whole_bytes += part->length;
    pack_requests_add(queue, part);
    return true;
}

void whole_pack_give_up(struct pack_queue *queue, struct read_part *part)
{
    queue->set->ways[part->pack - queue->set->objects->packs] = PACK_BY_CHUNKS;
    pack_cache_release(queue, part, false);
    read_part_finish(queue, part, 0);
}

void whole_pack_add_arrived(struct pack_queue *queue, struct read_part *part)
{
    if (!queue->arrived)
        queue->check_usec = queue->set->trusts_store ? 0 : clock_now_usec() + CHECK_USEC;
    part->next = queue->arrived;
    queue->arrived = part;
    queue->arrived_count++;
}

struct read_part *whole_packs_check(struct pack_queue *queue)
{
    CLEANUP(free_ptr) struct sha256_text *texts = NULL;
    size_t count = 0;

    if (!queue->arrived || (queue->arrived_count < CHECKED_TOGETHER && queue->pending > 0 &&
                            clock_now_usec() < queue->check_usec))
        return NULL;
    texts = allocate(queue->arrived_count * sizeof *texts);
    for (const struct read_part *part = queue->arrived; part; part = part->next) {
        if (!pack_store_is_trusted(queue, part->read))
            texts[count++] = (struct sha256_text){.data = part->bytes, .length = part->length};
    }
    sha256_of_each(texts, count);
    count = queue->arrived_count = 0;
    for (struct read_part *part = queue->arrived; part; part = part->next)
        part->result = pack_store_is_trusted(queue, part->read) ||
                               sha256_equal(&texts[count++].digest, &part->pack->digest)
                           ? 0
                           : -EBADMSG;
    return STEAL_PTR(queue->arrived);
}
