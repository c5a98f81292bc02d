/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/index.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/basic/array.h"
#include "base/basic/text.h"
#include "data/keys/cipher.h"

enum { SLOT_BITS_FIRST = 10 };

static bool has_same_bytes(const struct chunk *a, const struct chunk *b)
{
    return a->length == b->length && sha256_equal(&a->digest, &b->digest);
}

/* Returns the slot of a chunk with the same bytes, or the empty one where it belongs. */
static uint32_t *find_slot(const struct chunk_index *index, const struct chunk *chunk)
{
    const size_t mask = ((size_t)1 << index->slot_bits) - 1;
    uint64_t parts[SHA256_BYTES / sizeof(uint64_t)], hash = chunk->length;
    size_t slot;

    memcpy(parts, chunk->digest.bytes, sizeof parts);
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++)
        hash = ((hash ^ hash >> 32) + parts[i]) * (index->factors[i] | 1);
    slot = hash >> (64 - index->slot_bits);
    while (index->slots[slot] != CHUNK_INDEX_NONE &&
           !has_same_bytes(&index->chunks[index->slots[slot]], chunk))
        slot = (slot + 1) & mask;
    return &index->slots[slot];
}

static void insert_into_slots(struct chunk_index *index, size_t position)
{
    uint32_t *slot = find_slot(index, &index->chunks[position]);

    if (*slot == CHUNK_INDEX_NONE)
        *slot = (uint32_t)position;
}

/* The digests of other tables are not trusted. With random factors they can't be made to
 * collide. */
static int grow_slots(struct chunk_index *index)
{
    const unsigned bits = index->slots ? index->slot_bits + 1 : SLOT_BITS_FIRST;
    const struct artifact_token token = artifact_token_new();
    const struct sha256 random = sha256_of(token.text, sizeof token.text);
    uint32_t *slots = malloc(sizeof *slots << bits);

    if (!slots)
        return -ENOMEM;
    free(index->slots);
    index->slots = memset(slots, 0xff, sizeof *slots << bits);
    index->slot_bits = bits;
    memcpy(index->factors, random.bytes, sizeof index->factors);
    for (size_t i = 0; i < index->chunk_count; i++)
        insert_into_slots(index, i);
    return 0;
}

int chunk_index_add_chunk(struct chunk_index *index, const struct chunk *chunk)
{
    const bool full = (2 * index->chunk_count + 1) >> index->slot_bits;

    if ((full && grow_slots(index) < 0) || ARRAY_GROW(index->chunks, index->chunk_count) < 0)
        return -ENOMEM;
    index->chunks[index->chunk_count] = *chunk;
    insert_into_slots(index, index->chunk_count++);
    return 0;
}

int chunk_index_add_pack(struct chunk_index *index, const struct indexed_pack *pack)
{
    if (ARRAY_GROW(index->packs, index->pack_count) < 0)
        return -ENOMEM;
    index->packs[index->pack_count++] = *pack;
    return 0;
}

/* Returns CHUNK_INDEX_NONE if memory is exhausted. */
static uint32_t find_or_add_pack(struct chunk_index *index, const struct object *object)
{
    const struct sha256_hex hex = sha256_to_hex(&object->digest);
    const json_t *known = json_object_get(index->positions, hex.text);
    const uint32_t position = (uint32_t)(known ? (size_t)json_integer_value(known) : 0);

    /* With another length, one of the two does not exist, which its look-up shows. */
    if (known && index->packs[position].object.bytes == object->bytes)
        return position;
    if (chunk_index_add_pack(index, &(struct indexed_pack){.object = *object}) < 0)
        return CHUNK_INDEX_NONE;
    if (!index->positions)
        index->positions = json_object();
    (void)json_object_set_new(index->positions, hex.text,
                              json_integer((json_int_t)index->pack_count - 1));
    return (uint32_t)index->pack_count - 1;
}

int chunk_index_add_table(struct chunk_index *index, const struct chunk_table *table,
                          const struct snapshot_objects *objects)
{
    CLEANUP(free_ptr) uint32_t *packs = calloc(objects->pack_count + 1, sizeof *packs);

    if (!packs)
        return -ENOMEM;
    for (size_t i = 0; i < objects->pack_count; i++) {
        packs[i] = find_or_add_pack(index, &objects->packs[i]);
        if (packs[i] == CHUNK_INDEX_NONE)
            return -ENOMEM;
    }
    for (size_t i = 0; i < table->chunk_count; i++) {
        struct chunk chunk = table->chunks[i];
        uint32_t known;

        if (chunk.form == CHUNK_ZERO)
            continue;
        chunk.pack = packs[chunk.pack];
        known = chunk_index_find(index, &chunk);
        if (known != CHUNK_INDEX_NONE && index->chunks[known].pack == chunk.pack &&
            index->chunks[known].offset == chunk.offset)
            continue;
        if (chunk_index_add_chunk(index, &chunk) < 0)
            return -ENOMEM;
    }
    return 0;
}

uint32_t chunk_index_find(const struct chunk_index *index, const struct chunk *chunk)
{
    return index->slots ? *find_slot(index, chunk) : CHUNK_INDEX_NONE;
}

/* Own chunks may have no offset yet, but they were added in the order of their packs. The step from
 * the end of a pack to the beginning of one costs no more requests than any whole pack does. */
static bool is_read_after(const struct chunk_index *index, uint32_t position, uint32_t previous)
{
    const struct chunk *chunk = &index->chunks[position], *last = &index->chunks[previous];
    const struct indexed_pack *pack = &index->packs[last->pack];
    const uint64_t end = last->offset + last->stored;

    if (pack->state == PACK_OWN || index->packs[chunk->pack].state == PACK_OWN)
        return position == previous + 1;
    if (chunk->pack == last->pack)
        return chunk->offset - end < CHUNK_ALIGNMENT;
    return pack->object.bytes - end < CHUNK_ALIGNMENT && chunk->offset < CHUNK_ALIGNMENT &&
           pack->object.bytes > last->stored + 2 * CHUNK_ALIGNMENT;
}

uint32_t chunk_index_find_after(const struct chunk_index *index, const struct chunk *chunk,
                                uint32_t previous)
{
    uint32_t position = previous + 1;

    if (previous == CHUNK_INDEX_NONE)
        return CHUNK_INDEX_NONE;
    if (position >= index->chunk_count || !has_same_bytes(&index->chunks[position], chunk))
        position = chunk_index_find(index, chunk);
    return position != CHUNK_INDEX_NONE && is_read_after(index, position, previous)
               ? position
               : CHUNK_INDEX_NONE;
}

void chunk_index_done(struct chunk_index *index)
{
    free(index->chunks);
    free(index->packs);
    free(index->slots);
    json_decref(index->positions);
    *index = (struct chunk_index){0};
}

/* --- the tables of the parents --- */

enum {
    TABLES_SHARE = 4, /* of the new snapshot */
    TABLES_BYTES_MINIMUM = 1 << 20,
    TABLES_BYTES_MAXIMUM = 128 << 20, /* unless there is only one */
    TABLE_RANGE_BYTES = 1 << 20,      /* one connection is slow */
    TABLE_RANGES_MAXIMUM = CHUNK_TABLE_BYTES_MAXIMUM / TABLE_RANGE_BYTES + PARENTS_MAXIMUM,
};

void parent_list_done(struct parent_list *list)
{
    for (; list->count > 0; list->count--)
        snapshot_objects_done(&list->parents[list->count - 1]);
}

void parents_limit(struct parent_list *list, uint64_t bytes)
{
    const uint64_t most = MAX(bytes / TABLES_SHARE, TABLES_BYTES_MINIMUM);
    uint64_t sum = 0;
    size_t kept = 0;

    for (size_t i = 0; i < list->count; i++) {
        const uint64_t limit = MIN(most, kept ? TABLES_BYTES_MAXIMUM : CHUNK_TABLE_BYTES_MAXIMUM);
        const uint64_t table = list->parents[i].chunks.bytes;

        if (table == 0 || table > limit || sum + table > limit) {
            snapshot_objects_done(&list->parents[i]);
            continue;
        }
        sum += table;
        list->parents[kept++] = list->parents[i];
    }
    list->count = kept;
}

uint64_t parents_break_even_bytes(const struct parent_list *list)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < list->count; i++)
        sum += list->parents[i].chunks.bytes;
    return sum <= TABLES_BYTES_MINIMUM ? 0 : sum * TABLES_SHARE;
}

struct table_range {
    struct transfer_request request; /* has to be first */
    char *table;
};

struct table_download {
    char *tables[PARENTS_MAXIMUM];
    struct table_range *ranges;
    size_t count;
    bool has_refusals;
};

static void table_download_done(struct table_download *download)
{
    for (size_t i = 0; i < PARENTS_MAXIMUM; i++)
        free(download->tables[i]);
    for (size_t i = 0; i < download->count; i++)
        error_done(&download->ranges[i].request.error);
    free(download->ranges);
}

static void receive_table_range(struct transfer_request *request, uint64_t offset, const void *data,
                                size_t length)
{
    memcpy(((struct table_range *)request)->table + request->offset + offset, data, length);
}

static int report_large_tables(struct error *error)
{
    return error_set(error, "out-of-memory", ENOMEM, "No memory for the tables of other snapshots");
}

static int request_table(struct table_download *download, struct transfer_channel *channel,
                         const struct object *object, char **ret_table)
{
    *ret_table = calloc(1, object->bytes);
    if (!*ret_table)
        return -ENOMEM;
    for (uint64_t offset = 0; offset < object->bytes; offset += TABLE_RANGE_BYTES) {
        struct table_range *range = &download->ranges[download->count++];

        range->request = transfer_get_request(
            object, offset, MIN(object->bytes - offset, TABLE_RANGE_BYTES), 0, receive_table_range);
        range->table = *ret_table;
        transfer_submit(channel, &range->request);
    }
    return 0;
}

/* A table of which a part is missing does not match its digest. */
static int fetch_tables(const struct parent_list *list, struct transfer *transfer,
                        struct table_download *download, struct error *error)
{
    static const char *const harmless[] = {"store-not-found", "snapshot-damaged", NULL};
    CLEANUP(free_transfer_channel) struct transfer_channel *channel = NULL;
    int r = transfer_channel_new(transfer, &channel, error);

    for (size_t i = 0; r == 0 && i < list->count; i++) {
        if (request_table(download, channel, &list->parents[i].chunks, &download->tables[i]) < 0)
            r = report_large_tables(error);
    }
    for (size_t left = download->count; r == 0 && left > 0;) {
        struct transfer_request *request = transfer_complete(channel, -1);

        left -= request != NULL;
        if (request && transfer_error_is_refusal(&request->error)) {
            download->has_refusals = true;
        } else if (request && request->result < 0 && !error_is_one_of(&request->error, harmless)) {
            error_move(error, &request->error);
            r = request->result;
        }
    }
    return r;
}

static bool parse_parent_table(const struct snapshot_objects *parent, const struct data_key *key,
                               const char *stored, struct chunk_table *ret_table)
{
    const size_t length = parent->chunks.bytes;
    const struct sha256 digest = sha256_of(stored, length);
    CLEANUP(free_ptr) char *plain = key ? malloc(length) : NULL;

    if (!sha256_equal(&digest, &parent->chunks.digest))
        return false;
    if (!key)
        return chunk_table_parse(stored, length, parent, ret_table, NULL) == 0;
    return plain && cipher_decrypt_object(key, LAYER_CHUNKS, stored, length, plain) == 0 &&
           chunk_table_parse(plain, length - CIPHER_OVERHEAD_BYTES, parent, ret_table, NULL) == 0;
}

static bool has_only_cipher(const struct chunk_table *table, enum chunk_cipher cipher)
{
    for (size_t i = 0; i < table->chunk_count; i++) {
        if (table->chunks[i].form != CHUNK_ZERO && table->chunks[i].cipher != cipher)
            return false;
    }
    return true;
}

int parents_load(const struct parent_list *list, struct transfer *transfer,
                 const struct data_key *key, struct chunk_index *index, struct error *error)
{
    CLEANUP(table_download_done)
    struct table_download download = {.ranges =
                                          allocate(TABLE_RANGES_MAXIMUM * sizeof *download.ranges)};
    int r = list->count > 0 ? fetch_tables(list, transfer, &download, error) : 0;

    index->has_refusals |= download.has_refusals;
    for (size_t i = 0; r == 0 && i < list->count; i++) {
        CLEANUP(chunk_table_done) struct chunk_table table = CHUNK_TABLE_INIT;
        const bool valid = parse_parent_table(&list->parents[i], key, download.tables[i], &table);

        free(STEAL_PTR(download.tables[i]));
        if (valid && has_only_cipher(&table, key ? CHUNK_CIPHER_AES_GCM : CHUNK_CIPHER_NONE) &&
            chunk_index_add_table(index, &table, &list->parents[i]) < 0)
            r = report_large_tables(error);
    }
    return r;
}
