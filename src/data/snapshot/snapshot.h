/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A published snapshot that is open for reading. It has a lease from its store, which prevents that
 * it is deleted meanwhile.
 *
 * Codes: "snapshot-id", "snapshot-missing", "snapshot-damaged" (the manifest is missing or does not
 * match its checksum), "snapshot-version", "snapshot-manifest", "snapshot-read", and those of a
 * remote store.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/basic/cleanup.h"
#include "base/basic/error.h"
#include "data/copy/sha256.h"

struct blobs;
struct bulk;
struct cache;
struct snapshot;
struct manifest;
struct model_files;
struct progress;
struct snapshot_objects;
struct store;

/* What a snapshot is opened for. It matters only with a remote store. */
enum snapshot_purpose {
    SNAPSHOT_DESCRIBE, /* only the manifest is fetched */
    SNAPSHOT_VERIFY,   /* the files are read from the store, past the cache */
    SNAPSHOT_PREFETCH,
    SNAPSHOT_RESTORE,
};

/* Opens a snapshot. `reference` is ID@VERSION, or ID for the highest version. Checks the manifest,
 * but not the other files; for those see data/snapshot/verify.h. If the store is a directory, the
 * files are used in place. Otherwise they are only available as snapshot_blobs() so far. */
int snapshot_open(struct store *store, const char *reference, enum snapshot_purpose purpose,
                  struct snapshot **ret_snapshot, struct error *error);

/* Copies the files of a remote store to its scratch directory, as CRIU requires. The shards of bulk
 * data stay in the store, unless `shards` is set. Large images of memory arrive in the background.
 * Errors: those of data/snapshot/fetch.h, "store-scratch". */
int snapshot_copy_files(struct snapshot *snapshot, bool shards, struct error *error);

/* Whether such images have to be awaited before they are read. */
bool snapshot_lacks_images(const struct snapshot *snapshot);
int snapshot_await_images(struct snapshot *snapshot, const struct progress *progress,
                          struct error *error);

/* Properties of the snapshot. All pointers and descriptors belong to it. */
const char *snapshot_path(const struct snapshot *snapshot); /* absolute */
int snapshot_directory(const struct snapshot *snapshot);    /* to read files from: store or view */
int snapshot_stored(const struct snapshot *snapshot);       /* in the store, or the local copy */
const char *snapshot_id(const struct snapshot *snapshot);
const char *snapshot_version(const struct snapshot *snapshot);
const char *snapshot_created(const struct snapshot *snapshot); /* "2026-11-21T10:11:12Z" */
uint64_t snapshot_bytes(const struct snapshot *snapshot);      /* all files except the manifest */
/* About how many bytes of host memory its processes take when they are restored. */
uint64_t snapshot_restored_memory(const struct snapshot *snapshot);
/* Keeps the buffers of later reads from that memory. */
void snapshot_leave_memory(struct snapshot *snapshot);
const json_t *snapshot_manifest(const struct snapshot *snapshot);
const struct manifest *
snapshot_contents(const struct snapshot *snapshot); /* data/format/manifest.h */

/* Both return NULL unless the snapshot is in an object store. */
struct cache *snapshot_store_cache(const struct snapshot *snapshot);
const struct snapshot_objects *snapshot_stored_objects(const struct snapshot *snapshot);

/* Lets the cache keep the document of a snapshot in an object store, for an outage. Returns the
 * `digest` of store_options; "" for a directory. */
struct sha256_hex snapshot_cache_document(const struct snapshot *snapshot);

/* The ids of keys belong to the snapshot. */
struct snapshot_protection {
    bool is_signed;
    const char *signer;  /* NULL: no key is trusted, so a signature was not checked */
    const char *wrapper; /* the encryption key; NULL: it is not encrypted */
};

struct snapshot_protection snapshot_protection_of(const struct snapshot *snapshot);

/* Returns the bytes of the files (data/blob/blob.h): in a remote store, else in
 * snapshot_directory(). They are valid until the snapshot is freed. */
struct blobs *snapshot_blobs(const struct snapshot *snapshot);

/* Opens a file of the snapshot for reading, without checking its size and checksum. Returns a
 * descriptor or a negative errno. -ENOENT: the file is missing, or the manifest does not list
 * it. */
int snapshot_open_file(const struct snapshot *snapshot, const char *path);

/* Opens a file that is the same for all processes of this machine that have this snapshot open, so
 * that they can lock it. Returns a descriptor or a negative errno. */
int snapshot_open_lock(const struct snapshot *snapshot);

/* Takes over the files from which bulk data that is opened later reads (data/snapshot/models.h). */
void snapshot_set_models(struct snapshot *snapshot, struct model_files *models);

/* Opens the bulk data, as bulk_open() does. The snapshot must remain open. */
int snapshot_open_bulk(const struct snapshot *snapshot, struct bulk **ret_bulk,
                       struct error *error);

/* Creates a private view of the files for a restore, from which they are read from now on. Other
 * users of the store can't exchange files in it (restore-view.c). Call this before the files are
 * verified. Requires root. "image-view", "copy-read", "copy-write". */
int snapshot_create_view(struct snapshot *snapshot, struct error *error);

/* Checks that no file of the view has changed since it was created. Call this after the files were
 * verified and used, and before anything relies on them. "snapshot-read". */
int snapshot_check_view(struct snapshot *snapshot, struct error *error);

/* Makes the view read-only, so that a restore uses exactly the files that it has checked. `users`
 * is a user namespace whose root will own the files, or -1. Returns 0 or a negative errno. */
int snapshot_protect_view(const struct snapshot *snapshot, int users);

/* `snapshot` may be NULL. */
void snapshot_free(struct snapshot *snapshot);

DEFINE_CLEANUP(free_snapshot, struct snapshot *, snapshot_free)
