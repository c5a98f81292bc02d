/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cache of a node: parts of the objects of object stores, in a directory that all operations
 * share. Its readers check what they get. It is never needed: whatever is missing or damaged is
 * fetched again, and a cache that is full or broken fails no operation. Each store has a folder of
 * its own, so that namespaces stay separate. One quota applies to all folders together.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/cleanup.h"
#include "base/basic/error.h"
#include "base/basic/reporter.h"
#include "data/format/artifact.h"
#include "data/remote/transfer.h"

struct cache;

/* Without `directory` and `state` there is no cache. */
struct cache_options {
    const char *directory;
    const char *state; /* without `directory`: the cache is the folder `.cache` in this one */
    uint64_t quota;    /* bytes; 0: a tenth of the file system */
};

/* Reads the settings. The directory is `option` (--cache), else $STASIS_CACHE, else a folder in
 * `state`; "none" means no cache. The quota is $STASIS_CACHE_SIZE. `option` and `state` may be
 * NULL, and the result points to them. "store-setting". */
int cache_options_read(const char *option, const char *state, struct cache_options *ret_options,
                       struct error *error);

/* Opens the folder for a store, without any I/O. Returns NULL if there is no cache; all functions
 * accept that. A cache may be used by several threads, and in children of the process. */
struct cache *cache_open(const struct cache_options *options, const char *store_url);
void cache_free(struct cache *cache);

DEFINE_CLEANUP(free_cache, struct cache *, cache_free)

/* Returns the directory, which belongs to the cache. */
const char *cache_directory(const struct cache *cache);

/* Returns the quota in bytes. Creates nothing. */
uint64_t cache_quota(const struct cache *cache);

/* Returns how many bytes must stay free on a file system of this size, when Stasis writes data that
 * it could do without. That is 5 %, and at most 4 GiB. In a pod it is 16 %, because the kubelet
 * begins to remove images and to evict pods at 15 %. */
uint64_t cache_reserve(uint64_t file_system_bytes);

/* Returns why the cache lacks something that this process or a child had for it, or NULL. The
 * caller frees the text. */
char *cache_problem(const struct cache *cache);

/* Leaves a note if there is such a problem, but only once. */
void cache_report(struct cache *cache, struct reporter *reporter);

/* Adds a whole pack that this node has just written, if there is room for it. It is not evicted
 * while this process has the cache open. Needs no descriptor that a child has inherited. */
void cache_add_pack(struct cache *cache, const struct object *pack,
                    const struct transfer_segment *segments, size_t count);

/* For a prefetch beside other work. From now on it fetches only as fast as the disk writes, so that
 * the others never find much of its data before theirs. `cache` may be NULL. */
void cache_spare_disk(struct cache *cache);

/* Records that bytes are left out, because they can't wait for the cache. Later ones are still
 * added. */
void cache_miss_pack(struct cache *cache);

/* Adds a small text, or replaces it. It is evicted like a pack that cache_add_pack() has added. */
void cache_add_text(struct cache *cache, const struct sha256 *name, const char *text);

/* Returns such a text, or NULL. It may be damaged. The caller frees it. */
char *cache_read_text(struct cache *cache, const struct sha256 *name);

struct cache_trim {
    /* Whether a snapshot of this store needs the object. NULL: all may be needed. */
    bool (*is_needed)(void *context, const struct sha256 *digest);
    void *context;
    bool dry_run;
};

/* Removes this store's objects that are not needed, and then the least recently used of all stores
 * until the cache is within its limits. Leaves what a running operation uses. Returns the number of
 * bytes. Creates nothing. */
uint64_t cache_trim(struct cache *cache, const struct cache_trim *trim);
