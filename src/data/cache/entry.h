/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An entry of the cache: a file with the bytes of an object at their own offsets, followed by a log
 * of the ranges that were added or dropped. Chunks begin at any byte, and a map of blocks would
 * also cover bytes of their neighbours, which nobody has verified. Nothing is synced, so the log
 * may be wrong after a crash: readers check what they get.
 *
 * A reader claims a range before it fetches it, and other readers wait for the bytes. A claim is a
 * lock (F_OFD_SETLK, fcntl(2)), which ends with its process. The claimant also touches the file
 * while it makes progress, so that others need not wait for one that is stopped or stuck.
 *
 * An entry belongs to one thread.
 */
#pragma once

#include "data/cache/cache.h"
#include "data/cache/ranges.h"

enum { CACHE_BLOCK = 4096, CACHE_CLAIM_SECONDS = 5 /* without progress, claims are ignored */ };

struct cache_entry {
    struct cache *cache;
    int fd;
    uint64_t log, log_end;    /* offsets in the file; the latter as far as it was read */
    struct range_set present; /* according to that part of the log */
    bool writable;
    bool ignores_claims;
};

enum cache_claim {
    CACHE_PRESENT,
    CACHE_CLAIMED, /* the caller fetches the range, and then calls cache_entry_release() */
    CACHE_BUSY,    /* another reader fetches it, or the disk is spared; ask again soon */
    CACHE_REFUSED, /* it is missing, and the cache would not keep it */
};

/* Returns a cache in memory for this process and its children, which takes the first `bytes` that
 * are claimed. NULL without CAP_SYS_ADMIN. */
struct cache *cache_open_temporary(uint64_t bytes);
/* Lowers that number. Does nothing for any other cache, or for NULL. */
void cache_limit_temporary(struct cache *cache, uint64_t bytes);

/* From now on the cache is filled even if that slows the operation down. */
void cache_accept_slowness(struct cache *cache);

/* Returns the folder with the entries, which belongs to the cache, and creates it if necessary.
 * Negative: the cache can't be used. An entry has the name that sha256_to_hex() returns. */
int cache_folder(struct cache *cache);

/* Marks the objects of a snapshot as used now, and protects them from eviction, also those that are
 * added later. The protection lasts as long as the returned descriptor; negative: no protection.
 * With `pinned`, cache_trim() still removes them when no snapshot needs them. */
int cache_protect(struct cache *cache, const struct snapshot_objects *objects, bool pinned);

/* Opens an entry only for reading, if it exists. Returns 0 or a negative errno. */
int cache_entry_find(struct cache *cache, const struct object *object,
                     struct cache_entry *ret_entry);

/* Opens an entry, and creates it if there is room. Returns 0 or a negative errno. */
int cache_entry_open(struct cache *cache, const struct object *object,
                     struct cache_entry *ret_entry);

/* Also releases its claims. */
void cache_entry_close(struct cache_entry *entry);

/* Learns what was added or dropped since the entry was opened. */
void cache_entry_refresh(struct cache_entry *entry);

/* Makes no system call. */
bool cache_entry_has(const struct cache_entry *entry, uint64_t offset, uint64_t length);

/* A range that this entry has claimed already is CACHE_BUSY, too. `ahead`: the bytes are fetched
 * only for the cache, so the claim is refused unless it is sure to take them. */
enum cache_claim cache_entry_claim(struct cache_entry *entry, uint64_t offset, uint64_t length,
                                   bool ahead);

/* Shows that the claims are still being worked on. Call it about once a second. */
void cache_entry_touch(const struct cache_entry *entry);

/* Ends a claim, and adds the bytes unless `data` is NULL or the disk is busy. `ahead`: as above. */
void cache_entry_release(const struct cache_entry *entry, uint64_t offset, const void *data,
                         size_t length, bool ahead);

/* Forgets a range that is damaged. Returns false if the entry can't be changed, which is then a
 * cache_problem(). */
bool cache_entry_drop(struct cache_entry *entry, uint64_t offset, uint64_t length);
