/* SPDX-License-Identifier: Apache-2.0 */
/* The chunks that a new snapshot can refer to, by their digests: those of other snapshots, and its
 * own. Functions that return int fail only with -ENOMEM. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "data/format/chunks.h"
#include "data/pack/write/packer.h"

#define CHUNK_INDEX_NONE UINT32_MAX

/* Whether a new snapshot may refer to a pack. */
enum pack_state {
    PACK_UNDERUSED, /* of another snapshot; too little of it is needed so far */
    PACK_WANTED,    /* the store is asked whether it has it */
    PACK_MISSING,
    PACK_SHARED,
    PACK_OWN,
};

struct indexed_pack {
    struct object object; /* of an own pack: once it is encoded */
    enum pack_state state;
    uint64_t used; /* bytes of an underused one that the new snapshot needs */
};

/* Zero at first. */
struct chunk_index {
    struct chunk *chunks; /* not zero; `pack` is a position in `packs` */
    size_t chunk_count;
    struct indexed_pack *packs;
    size_t pack_count;
    bool has_refusals; /* the store has an object of another snapshot, and does not deliver it */

    json_t *positions; /* of the packs of other snapshots, by digest */
    uint32_t *slots;   /* a hash table of positions in `chunks` */
    unsigned slot_bits;
    uint64_t factors[SHA256_BYTES / sizeof(uint64_t)];
};

/* Adds the chunks of another snapshot, except for those that are known at the same location. */
int chunk_index_add_table(struct chunk_index *index, const struct chunk_table *table,
                          const struct snapshot_objects *objects);

/* These two append to their arrays. */
int chunk_index_add_pack(struct chunk_index *index, const struct indexed_pack *pack);
int chunk_index_add_chunk(struct chunk_index *index, const struct chunk *chunk);

/* Returns the first chunk with the same bytes, or CHUNK_INDEX_NONE. */
uint32_t chunk_index_find(const struct chunk_index *index, const struct chunk *chunk);

/* Returns a chunk with the same bytes that a restore can read right after `previous`, or
 * CHUNK_INDEX_NONE. */
uint32_t chunk_index_find_after(const struct chunk_index *index, const struct chunk *chunk,
                                uint32_t previous);

void chunk_index_done(struct chunk_index *index);

/* --- the tables of the parents --- */

/* Leaves out those whose tables would cost too much for a new snapshot of `bytes`. */
void parents_limit(struct parent_list *list, uint64_t bytes);

/* Returns the size of a snapshot from which on parents_limit() keeps all of them. */
uint64_t parents_break_even_bytes(const struct parent_list *list);

/* Fetches the tables, and adds their chunks. Leaves out one that is missing, damaged or refused, or
 * has another key. Codes of data/remote/transfer.h, "out-of-memory". */
int parents_load(const struct parent_list *list, struct transfer *transfer,
                 const struct data_key *key, struct chunk_index *index, struct error *error);

void parent_list_done(struct parent_list *list);
