/* SPDX-License-Identifier: Apache-2.0 */
/* What the files of src/data/cache share. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "data/cache/entry.h"

#define CACHE_FOLDER_PREFIX "store-"

enum cache_trouble {
    CACHE_FINE,
    CACHE_FULL, /* existing entries have their space, and are still filled */
    CACHE_SLOW,
    CACHE_FAILED,
    CACHE_UNSAFE,
};

/* Why an entry has found no room, in bytes. */
struct cache_shortage {
    atomic_uint_least64_t needed, in_use, quota;
    atomic_uint_least64_t free, reserve; /* of the file system, if these are the limit; else 0 */
};

/* In memory that the children of the process share. */
struct cache_status {
    atomic_int trouble;             /* enum cache_trouble */
    atomic_int number;              /* the errno of CACHE_FAILED, or of a disk that is CACHE_FULL */
    struct cache_shortage shortage; /* of CACHE_FULL without `number` */
    atomic_bool missed;             /* see cache_miss_pack() */
    atomic_bool reported;
    atomic_int_least64_t allowance; /* bytes that a temporary cache still takes */
    /* For pace.c, in bytes. */
    atomic_uint_least64_t dirty_limit; /* 0: not known yet */
    atomic_uint_least64_t written, reserved;
};

struct cache {
    char *directory; /* NULL: it is temporary */
    char *name;      /* of the folder */
    uint64_t quota;
    bool accepts_slowness, spares_disk;
    struct cache_status *status;
    pthread_mutex_t lock; /* protects the next members */
    pid_t opener;         /* the process that has opened them; 0: none */
    int root, folder;
    int added; /* protects what cache_add_pack() has added; or -1 */
};

/* Records why nothing more is added. */
void cache_give_up(struct cache *cache, enum cache_trouble trouble, int number);

/* Lets a child open the cache again, because it may have closed the descriptors of its parent. */
void cache_forget_inherited(struct cache *cache);

/* Opens the directory of a cache if it exists. -EPERM: other users can write to it. */
int cache_open_root(const struct cache *cache);

/* Returns the length of the file of a new entry, whose log has one empty record. */
uint64_t cache_file_bytes(const struct object *object);

/* Creates the file of an entry with all its space, after evicting others if necessary. Returns a
 * descriptor or a negative errno. */
int cache_create_file(struct cache *cache, const struct object *object);

/* The steps of cache_protect(). The first returns its descriptor. */
int cache_open_protection(struct cache *cache);
void cache_protect_object(const struct cache *cache, int protection, const struct object *object,
                          bool pinned);

/* --- pace.c --- */

/* Whether the disk can take so many bytes now without a delay. If not, the cache misses them. */
bool cache_pace_allows(struct cache *cache, uint64_t length);
/* The same for bytes that will come later. They count until cache_pace_unreserve(). */
bool cache_pace_reserve(struct cache *cache, uint64_t length);
/* After cache_spare_disk(): whether such bytes have to be claimed later. */
bool cache_pace_defers(const struct cache *cache, uint64_t length);
void cache_pace_unreserve(struct cache *cache, uint64_t length);
/* Call it after bytes were written to the file of an entry. */
void cache_pace_record(struct cache *cache, int fd, uint64_t length);
