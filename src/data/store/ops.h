/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface that each kind of store implements. It deals in names: which versions exist, who
 * uses them, and the boards. The bytes of a version are read through data/blob/blob.h. Choosing the
 * newest version, listing, deleting, retention and staging are written once for all stores.
 *
 * Callers check ids and versions first (data/format/layout.h), and use only paths that a manifest
 * permits (manifest_path_is_sound()). Functions return 0 or a negative errno, with an error code of
 * data/store/store.h.
 *
 * The interface is designed so that object stores can implement it, too.
 *
 * They have no rename. A version exists as soon as its manifest.sum exists. This file is written
 * last, and only if it does not exist yet (S3: If-None-Match). OCI registries can't create a tag
 * conditionally: such a store has to check first, and can't detect two writers at the same time.
 * Readers read manifest.sum first, and deleting begins with it.
 *
 * They may list objects for a while after these were deleted. So a version from `list` may not
 * exist when it is opened ("snapshot-missing"), and callers then ignore it.
 *
 * They have no locks. Instead, a lease or a reservation is a small object with a time stamp. The
 * owner renews them while it is alive, and old ones are ignored.
 *
 * A capture is always written to a local directory first, because CRIU requires one. `put` sends
 * the files once they are sealed.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "data/store/board.h"

struct blobs;
struct gc_result;
struct store;

/* The size of the parts for `put`; the last part of a file may be shorter. A store with a limit on
 * the number of parts (S3: 10 000) has to join several. */
enum { STORE_PART_BYTES = 64 << 20 };

struct snapshot_name {
    char *id;
    char *version;
};

/* The result of `list`. */
struct store_page {
    struct snapshot_name *names;
    size_t count;
    char *next; /* pass this as `after` to get the next page; NULL: this is the last page */
};

#define STORE_PAGE_INIT ((struct store_page){0})

/* The lease of a published version, which can't be removed meanwhile. */
struct store_version {
    struct store *store;

    /* The directory with all files, if the store is a local directory; else -1. A caller may take
     * ownership of the descriptor. The version then remains in use until the descriptor is
     * closed. */
    int directory;
};

/* A version that is being written. */
struct store_upload {
    struct store *store;
    char *version; /* reserved for this upload */
    int directory; /* for the files, if the store is a local directory; else -1 */

    /* Sends a part of a file; NULL if the upload has a directory. The parts of a file have
     * STORE_PART_BYTES and come in order; the part at offset 0 creates or replaces the file. An
     * empty file has one empty part. */
    int (*put)(struct store_upload *upload, const char *path, uint64_t offset, const void *data,
               size_t length, struct error *error);
};

struct store_stat {
    uint64_t bytes;    /* length of a file, or total length of all files */
    uint64_t occupied; /* disk space that removing it frees */
};

struct store_ops {
    /* Adds the names of published versions to `page`, in any order. Includes damaged versions, but
     * not those that are being written or removed. `id` NULL: all ids. The caller repeats the call
     * with `next` of the page as `after`, until that is NULL. */
    int (*list)(struct store *store, const char *id, const char *after, struct store_page *page,
                struct error *error);

    /* Takes a lease of a version; any number may exist. "snapshot-missing". "snapshot-damaged": the
     * name exists, but is not a version. */
    int (*lease)(struct store *store, const char *id, const char *version,
                 struct store_version **ret_version, struct error *error);

    /* Returns the size of a file, or of all files if `path` is NULL. "snapshot-damaged": the file
     * does not exist. */
    int (*stat)(struct store_version *version, const char *path, struct store_stat *ret_stat,
                struct error *error);

    /* Returns the bytes of the files. The caller frees them before it releases the version. */
    struct blobs *(*blobs)(struct store_version *version);

    void (*release)(struct store_version *version);

    /* Reserves a version for writing. `version` NULL: the number after all published and reserved
     * versions. Removes the leftovers of writers of this id that have died. "snapshot-exists": the
     * version is already published. */
    int (*begin)(struct store *store, const char *id, const char *version,
                 struct store_upload **ret_upload, struct error *error);

    /* Publishes the version atomically and durably: writes manifest.json and then manifest.sum. The
     * caller has sent or synced all other files. After a failure nothing is published, and the
     * function may be called again. "snapshot-exists": another writer has published this version.
     */
    int (*publish)(struct store_upload *upload, const char *manifest, const char *sum,
                   struct error *error);

    /* Frees the upload, and removes its files unless it was published. */
    void (*free_upload)(struct store_upload *upload);

    /* Removes a version, which may be damaged. It disappears in one step, before its files are
     * removed, or else is damaged until then. Returns 0 or STORE_FREED_LATER. "snapshot-busy": a
     * process has a lease, or its upload is not freed yet. */
    int (*remove)(struct store *store, const char *id, const char *version, struct error *error);

    /* Removes the leftovers of processes that died while they wrote or removed a version, and adds
     * them to the result (gc_result_add()). `id` NULL: of all ids. `dry_run`: only lists them. */
    int (*collect)(struct store *store, const char *id, bool dry_run, struct gc_result *result,
                   struct error *error);

    /* See data/store/board.h. These are also called in a child that has closed all descriptors. */
    int (*board_put)(const struct board *board, const char *name, const char *text);
    void (*board_list)(const struct board *board, const char *const *names, size_t count,
                       char **ret_texts);

    void (*free)(struct store *store);
};

/* The base of each kind of store. store_free() frees both strings. */
struct store {
    const struct store_ops *ops;
    char *name;    /* see store_name() */
    char *scratch; /* see store_options */
    bool is_directory;
};

/* Adds a name to a page. Ignores invalid names, because a store may contain other files. Returns 0
 * or -ENOMEM. */
int store_page_add(struct store_page *page, const char *id, const char *version);
void store_page_done(struct store_page *page);

/* Reports "snapshot-missing" with the same message for all kinds of stores. `version` may be
 * NULL. */
int store_missing(const struct store *store, const char *id, const char *version,
                  struct error *error);
