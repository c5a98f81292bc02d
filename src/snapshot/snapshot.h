/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A published snapshot that is open for reading. Readers have a shared lock (flock(2)) on its
 * directory, which prevents that it is deleted while they use it.
 *
 * Codes: "snapshot-id", "snapshot-missing", "snapshot-damaged" (the manifest is missing or does not
 * match its checksum), "snapshot-version", "snapshot-manifest", "snapshot-read".
 */
#pragma once

#include <jansson.h>
#include <stdint.h>

#include "basic/cleanup.h"
#include "basic/error.h"

struct snapshot;
struct manifest;

/* Opens the directory of a snapshot outside of a store. Checks the manifest, but not the other
 * files; for those see snapshot/verify.h. Snapshots in a store are opened with store/store.h. */
int snapshot_open_path(const char *path, struct snapshot **ret_snapshot, struct error *error);

/* The same for an open directory, which the caller should have locked. Takes ownership of `fd`,
 * also on failure. `id` and `version` may be NULL, and are then taken from the manifest. */
int snapshot_open_directory(int fd, const char *id, const char *version,
                            struct snapshot **ret_snapshot, struct error *error);

/* Reads shards from a remote store. The small files of such a snapshot are copied to a local
 * directory, but its shards are not. */
struct snapshot_source {
    /* Like `read_range` in store/ops.h. */
    int (*read_range)(void *context, const char *path, uint64_t offset, void *buffer, size_t length,
                      size_t *ret_length, struct error *error);
    void (*free)(void *context);
    void *context;
};

/* Sets the source of the shards. The snapshot takes ownership of it. */
void snapshot_set_source(struct snapshot *snapshot, const struct snapshot_source *source);

/* Returns the source of the shards, or NULL if all files are in the directory. */
const struct snapshot_source *snapshot_source(const struct snapshot *snapshot);

/* Properties of the snapshot. All pointers and descriptors belong to it. */
const char *snapshot_path(const struct snapshot *snapshot); /* absolute */
int snapshot_directory(const struct snapshot *snapshot);    /* to read files from: store or view */
int snapshot_stored(const struct snapshot *snapshot);       /* the directory in the store */
const char *snapshot_id(const struct snapshot *snapshot);
const char *snapshot_version(const struct snapshot *snapshot);
const char *snapshot_created(const struct snapshot *snapshot); /* "2026-11-21T10:11:12Z" */
uint64_t snapshot_bytes(const struct snapshot *snapshot);      /* all files except the manifest */
const json_t *snapshot_manifest(const struct snapshot *snapshot);
const struct manifest *snapshot_contents(const struct snapshot *snapshot); /* format/manifest.h */

/* Opens a file of the snapshot for reading, without checking its size and checksum. Returns a
 * descriptor or a negative errno. -ENOENT: the file is missing, or the manifest does not list
 * it. */
int snapshot_open_file(const struct snapshot *snapshot, const char *path);

/* Creates a private view of the files for a restore, from which they are read from now on. Other
 * users of the store can't exchange files in it (restore-view.c). Call this before the files are
 * verified. Requires root. "image-view", "copy-read", "copy-write". */
int snapshot_create_view(struct snapshot *snapshot, struct error *error);

/* Makes the view read-only, so that a restore uses exactly the files that it has checked. `users`
 * is a user namespace whose root will own the files, or -1. Returns 0 or a negative errno. */
int snapshot_protect_view(const struct snapshot *snapshot, int users);

/* `snapshot` may be NULL. */
void snapshot_free(struct snapshot *snapshot);

DEFINE_CLEANUP(free_snapshot, struct snapshot *, snapshot_free)
