/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides for each chunk whether it is taken from a pack that has it, or goes into a new one. It
 * does no I/O. Without a stream, the same ranges in the same order give the same packs.
 *
 * A chunk is *settled* when its pack is certain: an own one, or one of another snapshot of which
 * enough is used, and which the store has confirmed. Until then its bytes may still be needed. The
 * chunks of files are settled at the end. Those of a stream can wait only for a short distance.
 *
 * Codes: "out-of-memory".
 */
#pragma once

#include "data/format/manifest.h"
#include "data/pack/write/chunker.h"
#include "data/pack/write/index.h"
#include "data/pack/write/pending-pack.h"

/* A chunk of a file is its position in the index, or this bit and a number of zeros. */
#define PLANNED_ZEROS UINT32_C(0x80000000)

struct planned_file {
    const struct pack_input *input; /* NULL: none of its ranges has come yet */
    uint32_t *chunks;
    size_t count;
    uint64_t bytes;
    size_t settled;           /* the first chunks */
    uint64_t settled_bytes;   /* of these */
    struct pending_pack open; /* takes its new chunks, unless the file is small */
    uint32_t continued;       /* its last chunk that is not zero, if that is shared */
};

/* Zero at first. The tables of other snapshots are added to the index before any range. */
struct pack_plan {
    struct chunk_index index;
    struct planned_file *files; /* by the serial of their input */
    size_t file_count;
    size_t chunk_count;
    uint64_t unpacked; /* bytes of files that are zero or shared */

    struct pending_pack mixed; /* takes chunks of several files */
    struct pending_pack *full; /* in the order in which the uploader takes them */
    size_t full_count, full_taken, full_encoded;
    bool *counted;    /* by position: the chunk is part of `used` of its pack */
    uint32_t *wanted; /* the packs that have become PACK_WANTED */
    size_t wanted_count;
    uint64_t packed, left;
    uint64_t fragmentation; /* see may_share_run() */
};

enum chunk_size plan_chunk_size(const struct pack_plan *plan);
/* Returns the most that a pack has, after so many bytes have gone into others. */
uint64_t plan_pack_bytes(uint64_t packed);

/* Takes the ranges in the order of the queue. Returns 1 if the chunk size has changed since this
 * one was cut. It has corrected the range then, which has to be cut and passed again. */
int plan_add(struct pack_plan *plan, struct input_range *range, struct error *error);

/* Settles what it can of the chunks of streams. The caller changes each pack in `wanted` to
 * PACK_SHARED or PACK_MISSING. Returns 1 if further ranges should wait for that. */
int plan_settle(struct pack_plan *plan, struct error *error);
/* Lets the stream reuse the memory that the plan no longer needs. */
void plan_release(struct pack_plan *plan);
/* Settles all chunks, after the last range and when no pack is PACK_WANTED. */
int plan_finish(struct pack_plan *plan, struct error *error);

/* Returns the next full pack, or NULL. plan_take_pack() passes it to the caller. */
const struct pending_pack *plan_next_pack(const struct pack_plan *plan);
struct pending_pack plan_take_pack(struct pack_plan *plan);

/* Records where an encoded pack has its chunks, whose inputs are then no longer needed. The second
 * records its digest. */
void plan_record_pack(struct pack_plan *plan, const struct pending_pack *pending);
void plan_record_name(struct pack_plan *plan, const struct pending_pack *pending);

void plan_done(struct pack_plan *plan);

struct pack_layout {
    void *table;
    size_t table_bytes;
    /* Those that the table refers to, in the order of their first use, each one once. */
    struct object *packs;
    size_t pack_count;
};

/* Makes the table of chunks once all packs are named. `layout` is zero at first, and needs
 * pack_layout_done() also after an error. "snapshot-chunks". */
int plan_make_table(const struct manifest *manifest, const struct pack_plan *plan,
                    struct pack_layout *layout, struct error *error);

void pack_layout_done(struct pack_layout *layout);
