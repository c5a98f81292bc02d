/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the files of the reader share. reader.c has the set of blobs. queue.c divides each read into
 * parts. cache.c takes those from the cache that it has, and requests.c gets the others from the
 * store. parts.c decodes them. whole-packs.c makes a part of a whole pack, for reads ahead.
 * faults.c remembers the packs that are damaged.
 */
#pragma once

#include <pthread.h>

#include "data/cache/entry.h"
#include "data/format/chunks.h"
#include "data/pack/coder.h"
#include "data/pack/read/reader.h"

/* How reads ahead get a pack. */
enum pack_way {
    PACK_BY_CHUNKS,
    PACK_WHOLE,
    PACK_BEGUN, /* another read of this process fetches it whole, and reports a failure */
};

struct reads_ahead {
    atomic_int_least64_t
        bytes;          /* that are not used yet; they will come from the cache, but are no hits */
    atomic_bool yields; /* see blobs_yield_ahead() */
};

struct pack_set {
    struct blobs base;
    struct transfer *transfer;
    const struct snapshot_objects *objects;
    const struct data_key *key; /* NULL: the snapshot is not encrypted */
    struct cache *node_cache;
    struct cache *temporary;      /* owned; only for shards */
    struct blobs *entries;        /* the folder of `base.cache` */
    int protection;               /* cache_protect() */
    struct reads_ahead *ahead;    /* in memory that children share; NULL without a cache */
    _Atomic(enum pack_way) *ways; /* for each pack; NULL: all by chunks */
    atomic_int *faults; /* for each pack EBADMSG, ENOENT or 0, in shared memory; may be NULL */

    /* The server of the packs has also sent the unsigned tag, so their digests vouch for no more
     * than the checksums of a restore do. */
    bool trusts_store;
    /* The store is faster than the disk of the cache, which serves only from the page cache. */
    atomic_bool avoids_disk;

    pthread_mutex_t loading; /* protects the next members */
    char *manifest, *sum;
    size_t manifest_bytes;
    struct chunk_table table;
    int table_result;

    pthread_mutex_t failing; /* protects the next members */
    struct error failure;
    int failure_result;
};

struct pack_blob {
    struct blob base;
    const struct object *packs; /* to which its chunks refer */
    const char *data;           /* instead of chunks: the bytes themselves */
    size_t length;
    bool is_object; /* its only chunk is a whole object, as it is in the store */
};

/* The entry of a pack in the cache, as one queue has opened it. */
struct open_pack {
    const struct object *object;
    struct cache_entry entry;
    struct blob *file; /* the same file, for asynchronous reads; NULL: not opened yet */
    unsigned parts, claims;
    struct open_pack *next;
};

struct pack_read {
    struct blob_io *io;
    size_t length;               /* that the blob has of it */
    const struct chunk **chunks; /* that its parts decode, sorted by pack and offset */
    size_t parts;                /* that are not finished */
    size_t valid_bytes;          /* bytes before the first chunk that has failed */
    int result;
    struct pack_read *next;
};

/* A range of a pack without gaps, with chunks of one read. It is claimed, fetched and added to the
 * cache as a whole. */
struct read_part {
    struct blob_io from_cache; /* has to be first */
    struct pack_read *read;
    const struct object *pack;
    uint64_t offset;
    size_t length;
    const struct chunk **chunks;
    size_t count;             /* 0: the cache has its bytes as the read wants them */
    size_t position;          /* in the read, of its first byte that is not delivered */
    struct open_pack *cached; /* NULL: the cache is not used for it */
    bool claimed;
    bool bypasses_cache; /* which has its bytes */
    bool whole;          /* it is all of its pack, has no chunks, and only goes into the cache */
    char *bytes;         /* of the range: in the buffer of the read, or in `owned` */
    char *owned;

    unsigned attempts, requests; /* the latter are pending */
    bool begins_request;         /* the gap before it has bytes that come through the cache */
    size_t received;
    int result;                  /* of this attempt */
    struct read_part *followers; /* of later reads that need its only chunk */
    struct read_part *next;
};

/* A chunk of which a read wants only some bytes. */
struct partial_chunk {
    const struct chunk *chunk; /* NULL: `bytes` are not valid */
    char *bytes;
    size_t size;
    bool unchecked;
};

struct pack_queue {
    struct blob_queue base;
    struct pack_set *set;
    enum blob_access access;
    unsigned depth;
    atomic_bool cancel_requested;
    bool cancelled;
    struct pack_read *finished, **finished_end;

    struct chunk_coder *coder; /* NULL until it is needed */
    /* The next read probably begins in the chunk in which the last one has ended. That chunk is
     * either decoded in `kept`, or it may be on its way in `leader`. */
    const struct chunk *last_partial;
    struct partial_chunk kept, scratch;
    struct read_part *leader;

    struct open_pack *packs;  /* the most recently used first */
    struct blob_queue *local; /* reads entries of the cache; NULL: not needed so far */
    unsigned local_pending;
    struct read_part *waiting, **waiting_end; /* for the claims of others */
    uint64_t poll_usec, claim_usec; /* when the cache is asked again for their bytes, and claims */
    uint64_t touch_usec;            /* of the last sign of progress */
    uint64_t received;              /* the counter of the transfer then */

    struct transfer_channel *channel; /* NULL until the first request */
    struct read_part *unsent, **unsent_end;
    size_t unsent_bytes;
    bool has_skipped;  /* a part that comes through the cache, since the last unsent one */
    size_t pending;    /* requests */
    size_t saturation; /* the caller adds no read while so many are pending; 0: it does */

    uint64_t whole_bytes;      /* of the whole packs that are not finished */
    struct read_part *arrived; /* those that wait for their check */
    size_t arrived_count;
    uint64_t check_usec; /* at the latest */
};

enum { CLAIM_POLL_MSEC = 5 /* between two looks for the bytes that others fetch */ };

/* Records the reason of a failure for blobs_explain(). Takes the error. Returns -EREMOTEIO. */
int pack_set_fail(struct pack_set *set, int result, struct error *error);

/* --- queue.c: the functions of `struct blob_ops` --- */

int pack_queue_new(struct blobs *blobs, enum blob_access access, unsigned depth,
                   struct blob_queue **ret_queue);
void pack_queue_free(struct blob_queue *queue);
int pack_queue_read(struct blob_queue *queue, struct blob_io *io);
bool pack_queue_is_saturated(struct blob_queue *queue, unsigned threads);
int pack_queue_complete(struct blob_queue *queue, bool wait, struct blob_io **ret_io);
void pack_queue_cancel(struct blob_queue *queue);

/* --- parts.c --- */

/* Whether a read wants only some bytes of a chunk. */
bool pack_read_is_partial(const struct pack_read *read, const struct chunk *chunk);

/* Copies the bytes that a read wants of a decoded chunk. */
void pack_read_take(const struct pack_read *read, const struct partial_chunk *cut);

/* Returns a part for some of the `chunks` of a read. */
struct read_part *read_part_new(struct pack_read *read, const struct chunk **chunks, size_t count);

/* Leaves the first `count` chunks to a part, and returns a new one with the others. */
struct read_part *read_part_split(struct read_part *part, size_t count);

/* Sets `bytes`. Returns 0 or -ENOMEM. */
int read_part_provide_memory(const struct pack_queue *queue, struct read_part *part);

/* Decodes `bytes` into the read, and with `check` compares the digests. -EBADMSG, -ENOMEM. */
int read_part_decode(struct pack_queue *queue, struct read_part *part, bool check);

/* Frees the part and its followers. -EREMOTEIO: pack_set_fail() has the reason. */
void read_part_finish(struct pack_queue *queue, struct read_part *part, int result);

/* --- cache.c --- */

/* Whether a read may get chunks from the cache without a look at their digests. */
bool pack_cache_is_trusted(const struct pack_queue *queue, const struct pack_read *read);

/* Starts to read bytes that are unchanged in their pack straight into a read, from `position` on.
 * Returns false if the cache can't do that. */
bool pack_cache_read_unchanged(struct pack_queue *queue, struct pack_read *read,
                               const struct chunk *first, size_t position, size_t length);

/* Takes a part from the cache after all, because the store has failed to deliver it. */
void pack_cache_end_bypass(struct pack_queue *queue, struct read_part *part);
/* Takes a part from the cache, lets it wait for another reader, or requests it. */
void pack_cache_start(struct pack_queue *queue, struct read_part *part);

/* Ends the claim of a part, if it has one. Adds its bytes to the cache if they are `accepted`. */
void pack_cache_release(struct pack_queue *queue, struct read_part *part, bool accepted);

/* Looks at the waiting parts, if it is time for that. */
void pack_cache_poll(struct pack_queue *queue);

/* Handles one complete read of an entry. Returns false if no read was complete. */
bool pack_cache_collect(struct pack_queue *queue, bool wait);

/* Keeps the claims of the queue valid while the transfer makes progress. */
void pack_cache_show_progress(struct pack_queue *queue);

void pack_cache_close(struct pack_queue *queue);

/* --- disk-or-store.c --- */

/* Whether the store would deliver clearly sooner what the cache has only on its disk. */
bool pack_set_prefers_store(const struct pack_set *set);

/* --- faults.c --- */

/* Call it when the store has given its last answer for a part. */
void pack_faults_record(const struct pack_set *set, const struct read_part *part);

/* The function `name_damage` of `struct blob_ops`. */
char *pack_faults_describe(const struct blobs *blobs, const struct chunked_file *file);

/* --- whole-packs.c --- */

/* Sets `ways`, from the table. */
void whole_packs_choose(struct pack_set *set);

/* Returns true if a part, which has an entry of the cache, comes with all of its pack. It is then
 * requested or finished. */
bool whole_pack_start(struct pack_queue *queue, struct read_part *part);

/* The pack does not match its digest, but its wrong bytes may be those of other snapshots. So it is
 * left to later reads, which get it by chunks. */
void whole_pack_give_up(struct pack_queue *queue, struct read_part *part);

void whole_pack_add_arrived(struct pack_queue *queue, struct read_part *part);

/* If it is time, compares the packs that have arrived with their digests. Returns them as a list,
 * with their results. */
struct read_part *whole_packs_check(struct pack_queue *queue);

/* --- requests.c --- */

/* Whether a read may get chunks from the store without a look at their digests. */
bool pack_store_is_trusted(const struct pack_queue *queue, const struct pack_read *read);
/* Adds a part that the store is asked for. Small ones wait for their neighbours. */
void pack_requests_add(struct pack_queue *queue, struct read_part *part);

/* Sends what is waiting, if it is enough or with `all`. */
void pack_requests_send(struct pack_queue *queue, bool all);

/* Finishes the parts of all complete requests. Waits up to `timeout_msec` for the first one. */
void pack_requests_collect(struct pack_queue *queue, int timeout_msec);

/* All present and later parts will be finished with -ECANCELED. */
void pack_requests_cancel(struct pack_queue *queue);
