/* SPDX-License-Identifier: Apache-2.0 */
/* Garbage collection: removes the leftovers of processes that died, and old snapshots. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"

struct store;

struct gc_options {
    const char *id; /* limits the collection to this id; NULL: all */
    bool by_count;  /* keep the `keep` newest complete versions of each id */
    unsigned keep;
    bool with_damaged;   /* `by_count` also removes damaged versions that are older than those */
    bool by_age;         /* keep snapshots that are not older than `older_than` */
    uint64_t older_than; /* seconds */
    bool by_size;        /* remove only as many as needed to occupy at most `maximum` */
    uint64_t maximum;    /* bytes */
    const char *const *except; /* ids whose snapshots are always kept */
    size_t except_count;
    const char *const *needed; /* ID@VERSION of snapshots that are always kept */
    size_t needed_count;
    bool has_grace;
    uint64_t grace; /* see gc_grace() */
    /* The deleted versions of this id have no readers, up to this number. So their objects go at
     * once, and with them all that no version needs. NULL: none. */
    const char *purged_id;
    uint64_t purged_version;
    bool dry_run; /* list the items without removing them */
};

/* Returns for how many seconds an object store keeps deleted versions for their readers, and
 * unused objects for a writer that tries again. */
static inline uint64_t gc_grace(const struct gc_options *options)
{
    return options->has_grace ? options->grace : UINT64_C(3) * 3600;
}

enum gc_kind { GC_STAGING, GC_TRASH, GC_SNAPSHOT, GC_BOARD, GC_OBJECTS, GC_CACHE };

struct gc_item {
    enum gc_kind kind;
    char *id;       /* with GC_BOARD its name; empty if the item is of no snapshot */
    char *version;  /* may be NULL */
    char *path;     /* absolute path or URL */
    uint64_t bytes; /* disk space that it occupies */
    char *problem; /* why it could not be removed; NULL: it was removed, or would be with dry_run */
    bool later;    /* deleted, but its disk space is free only later (STORE_FREED_LATER) */
};

struct gc_result {
    struct gc_item *items;
    size_t count;
    uint64_t bytes; /* of the items without a problem that are not freed later */
    char **kept;    /* those of `needed` that the conditions would have removed */
    size_t kept_count;
    char *note; /* for the user: why unused objects remain; else NULL */
};

#define GC_RESULT_INIT ((struct gc_result){0})

/* Whether the disk space of any item is free only later. */
bool gc_result_is_freed_later(const struct gc_result *result);

/* "staging", "trash", "snapshot", "board", "objects", "cache". */
const char *gc_kind_name(enum gc_kind kind);

/*
 * Removes leftovers, and snapshots that no condition keeps. Without a condition (by_count, by_age,
 * by_size) all snapshots are kept. The condition on size applies last, to the snapshots that the
 * others would remove. Damaged and unsupported snapshots are kept, and have to be deleted by
 * name. Locked and untrusted ones are not. An item that can't be removed does not stop the
 * collection. The caller releases the result with gc_result_done().
 */
int store_gc(struct store *store, const struct gc_options *options, struct gc_result *ret_result,
             struct error *error);
void gc_result_done(struct gc_result *result);

/* Adds an item; called by implementations of stores. Takes ownership of its contents, also on
 * failure (-ENOMEM). */
int gc_result_add(struct gc_result *result, struct gc_item *item);
