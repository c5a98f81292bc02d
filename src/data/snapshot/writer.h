/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes a new snapshot. The caller creates files in
 * a local directory. They are then sealed, which calculates checksums and writes them to the disk,
 * and published in one step. Until snapshot_writer_publish() succeeds, the snapshot is not visible,
 * even if this process is killed.
 *
 * Codes: "snapshot-id", "disk-full", "snapshot-write", "snapshot-read", "snapshot-content",
 * "snapshot-exists", "snapshot-manifest".
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/basic/cleanup.h"
#include "base/basic/error.h"
#include "data/copy/compression.h"
#include "data/copy/progress.h"

struct snapshot_writer;
struct bulk_writer;
struct found_weights;
struct model_set;
struct packer_source;
struct shard_stream;
struct store;

/* Begins a new snapshot, and removes the leftovers of writers of this id that have died. `version`
 * NULL: reserves the next version for this writer. The store must outlive the writer.
 * "snapshot-exists": the version already exists. */
int store_begin(struct store *store, const char *id, const char *version,
                struct snapshot_writer **ret_writer, struct error *error);

/* Returns a descriptor of the directory for the files. It belongs to the writer. Only regular files
 * and directories are allowed, and the names manifest.json and manifest.sum are reserved. Sealing
 * sets the modes to 0600 and 0700. */
int snapshot_writer_directory(const struct snapshot_writer *writer);

/* Returns the absolute path of this directory. After publishing: the path or URL of the
 * snapshot. */
const char *snapshot_writer_path(const struct snapshot_writer *writer);

/* Chooses the compression: of bulk data in a directory, and of chunks in an object store, whose
 * shards stay plain. Must come before snapshot_writer_send_ahead() and
 * snapshot_writer_begin_bulk(). */
void snapshot_writer_set_compression(struct snapshot_writer *writer, enum compression compression);

/* Returns the writer for the bulk data of the snapshot (data/bulk/writer.h), which belongs to
 * `writer`. The first call creates it. All bulk data has to be complete before the snapshot is
 * sealed. */
int snapshot_writer_begin_bulk(struct snapshot_writer *writer, struct bulk_writer **ret_bulk,
                               struct error *error);

const char *snapshot_writer_id(const struct snapshot_writer *writer);
const char *snapshot_writer_version(const struct snapshot_writer *writer);

/* Starts to calculate checksums while CRIU writes the memory of processes to the directory `images`
 * (data/snapshot/seal-ahead.h). The next call of snapshot_writer_seal() uses them. Bulk data goes
 * to the disk early, too (data/bulk/writeback.h). */
int snapshot_writer_seal_ahead(struct snapshot_writer *writer, int images, struct error *error);

/* For a snapshot that will be the only copy of its workload: an object store has to show that the
 * bytes which are not sent to it are right. Must come before snapshot_writer_send_ahead(). */
void snapshot_writer_distrust_store(struct snapshot_writer *writer);
/* No pack will be one that an object store has seen before. Comes at the same time. */
void snapshot_writer_share_nothing(struct snapshot_writer *writer);

/*
 * For an object store, begins to send bulk data while it is written, instead of keeping it in the
 * directory; else does nothing. Must come before snapshot_writer_begin_bulk(). `progress` is
 * copied, and gets what is left to send when the snapshot is published.
 */
int snapshot_writer_send_ahead(struct snapshot_writer *writer, const struct packer_source *source,
                               const struct progress *progress, struct error *error);
/* See struct packer_source. */
void snapshot_writer_raise_priority(struct snapshot_writer *writer);
/* Returns the stream of such bulk data (data/pack/write/stream.h), or NULL. */
const struct shard_stream *snapshot_writer_stream(const struct snapshot_writer *writer);
/* A job that writes bulk data fails with "helper-died" when sending has failed. This returns that
 * failure, or 0. `writer` may be NULL. */
int snapshot_writer_explain(struct snapshot_writer *writer, struct error *error);

/* If bulk data is sent ahead, keeps the weights of `models` out of it (data/model/filter.h); else
 * does nothing. Comes between snapshot_writer_send_ahead() and snapshot_writer_begin_bulk(), and
 * snapshot_writer_refer() has to follow. After "model-changed" the weights are stored. */
int snapshot_writer_filter(struct snapshot_writer *writer, const struct model_set *models,
                           struct error *error);

/*
 * Replaces the pages of bulk data that the files of `models` have with references to them
 * (data/model/refer.h), where that pays. Call it once, when all bulk data is written and
 * nothing else reads it, before the snapshot is sealed. Bulk data with shards of the device path
 * `storage` stays as it is, because that path reads no references. After "model-changed" the
 * snapshot can still be published, with its weights.
 */
int snapshot_writer_refer(struct snapshot_writer *writer, const struct model_set *models,
                          const struct progress *progress, struct found_weights *ret_weights,
                          struct error *error);

/* Calculates the checksums of all files, and syncs them to the disk. Nothing may write to the files
 * meanwhile. May be called again, and then skips files whose inode, size and times have not
 * changed. Runs `threads` (0: one for each processor) in a leaf process. */
int snapshot_writer_seal(struct snapshot_writer *writer, unsigned threads,
                         const struct progress *progress, struct error *error);

/* Returns the total size of the files that were sealed. */
uint64_t snapshot_writer_bytes(const struct snapshot_writer *writer);

/*
 * Seals files that were added or changed since the last call, writes the manifest and publishes the
 * snapshot. `manifest` is an object, which is copied. The copy gets the members "format", "id",
 * "version", "created" (unless present), "checksum", "bytes", "directories", "files" and, with bulk
 * data, "bulk" and "models", which replace existing ones. After a failure nothing is published, and
 * snapshot_writer_free() removes the files.
 */
int snapshot_writer_publish(struct snapshot_writer *writer, const json_t *manifest,
                            struct error *error);

/* Returns whether that has succeeded. `writer` may be NULL. */
bool snapshot_writer_is_published(const struct snapshot_writer *writer);

/* Waits until the cache of the node has the published snapshot, if there is a cache. */
void snapshot_writer_await_cache(struct snapshot_writer *writer);

/* Frees the writer, and removes its files unless they were published. Waits for the cache.
 * `writer` may be NULL. */
void snapshot_writer_free(struct snapshot_writer *writer);

DEFINE_CLEANUP(free_snapshot_writer, struct snapshot_writer *, snapshot_writer_free)
