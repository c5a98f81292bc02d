/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The packer uploads the files of a snapshot to an object store, in format 3
 * (docs/internals/snapshot-format.md). It publishes nothing: the store writes the tag afterwards.
 *
 * A *chunk* is a piece of a file, about 40 KiB, named by its digest. Its contents decide where it
 * ends, so equal data gives equal chunks at any offset. A *pack* is an object of the store with
 * many chunks, each compressed and encrypted on its own. The *table of chunks* lists the chunks of
 * each file, and where they are in which pack. The *index* exists only in memory: it finds a chunk
 * by its digest, among those of the new snapshot and of its *parents*, a few earlier snapshots of
 * the store. A chunk that is in the index is usually not uploaded again.
 *
 * The caller (packer.c) forks a leaf process, stasis-packer. Its main thread (pipeline.c) makes all
 * decisions, and thread pools do the reading and computing. A file takes these steps, and
 * different parts of a snapshot are at different steps at the same time:
 *
 * - The main thread divides it into ranges of 8 MiB (range-queue.c).
 * - Chunker threads cut each range into chunks, and compute their digests (chunker.c).
 * - The main thread looks each chunk up (index.c), and assigns new ones to packs (plan.c).
 * - Encoder threads read the chunks of a full pack again, and encode them into the spool. Chunks
 *   of files stay there if they need no encoding (pending-pack.c).
 * - The same threads compute the digests of several encoded packs together (naming.c).
 * - stasis-transfer uploads the pack, unless the store has it (uploader.c).
 * - Cache writers add the pack to the node's cache meanwhile (uploader.c).
 *
 * The main thread goes through five phases:
 *
 * 1. Waiting, until the snapshot is complete or large enough to be worth the tables of its parents.
 *    It then loads these into the index.
 * 2. Chunking. During a checkpoint this follows the shards while they grow (stream.h). The other
 *    files and the manifest come with packer_finish(). The store is asked for each pack of a parent
 *    of which enough is used.
 * 3. Confirming: the last of these answers arrive. Chunks of packs that are missing or underused
 *    have gone into new packs, or do so now.
 * 4. Encoding the last packs. The position of each chunk is then known, and the table is made.
 * 5. Uploading the table and the last packs. The process answers, fills the cache, and ends.
 *
 * A download has no process of its own (data/pack/read/reader.h). The reader fetches the table, and
 * maps each read of a file to ranges of packs. It takes these from the cache or the store, and the
 * thread that reads decodes and verifies the chunks. Both directions use data/pack/coder.h.
 *
 * In this folder, only this header and stream.h are for other code.
 */
#pragma once

#include <stdbool.h>

#include "base/basic/cleanup.h"
#include "base/basic/error.h"
#include "data/cache/cache.h"
#include "data/copy/compression.h"
#include "data/copy/progress.h"
#include "data/format/artifact.h"
#include "data/remote/transfer.h"

struct data_key;
struct manifest;
struct packer;
struct shard_stream;

enum { PARENTS_MAXIMUM = 8 };

/* The other snapshots of the store whose chunks a new one may share. Zero at first. */
struct parent_list {
    struct snapshot_objects parents[PARENTS_MAXIMUM]; /* the most promising first */
    size_t count;
};

/* Fills the list. It is called in the leaf process of a packer, before that has threads, and only
 * the descriptor of the transfer is open there. */
typedef int parent_search(void *context, struct parent_list *list, struct error *error);

/* Starts nothing yet. `cache` may be NULL. `key` encrypts all objects; NULL: nothing does. The
 * arguments must outlive the packer. */
struct packer *packer_new(struct transfer *transfer, struct cache *cache,
                          const struct data_key *key);

/* These two come before packer_follow() and packer_finish(). By default chunks are not compressed.
 * Without a `search`, no pack of the snapshot is that of another one. */
void packer_set_compression(struct packer *packer, enum compression compression);
void packer_set_parent_search(struct packer *packer, parent_search *search, void *context);

/* Also comes before them. Each pack that the store has already is then read and compared with its
 * digest, instead of only being looked up. "snapshot-damaged" if a wrong one can't be replaced. */
void packer_distrust_store(struct packer *packer);

/* Returns the memory without which a packer can't send a snapshot of `bytes` (budget.c). */
uint64_t packer_least_memory(uint64_t bytes);

/* What is known about a checkpoint before it begins. */
struct packer_source {
    uint64_t bytes;        /* an estimate of its snapshot */
    uint64_t spare_memory; /* free beyond all that it needs, packer_least_memory() included */
    /* It runs again as soon as it is saved. So its shards may be far ahead of the packer. Unless
     * they have to wait, the work takes only processors that nothing else wants, until
     * packer_raise_priority() or packer_finish(). */
    bool continues;
};

/* Optional. Begins to send the shards of `directory`, and returns the stream to which they have to
 * be written, which belongs to the packer. "system", "out-of-memory". */
int packer_follow(struct packer *packer, int directory, const struct packer_source *source,
                  struct shard_stream **ret_stream, struct error *error);
void packer_raise_priority(struct packer *packer);
/* Returns the failure for which the stream has stopped, or 0. */
int packer_explain(struct packer *packer, struct error *error);

/* Sends what the store lacks of the files that `manifest` lists, beneath `directory`, and `text`,
 * which is its manifest.json. Without packer_follow(), the same files and parents always give the
 * same objects. The caller releases them. */
int packer_finish(struct packer *packer, int directory, const struct manifest *manifest,
                  const char *text, const struct progress *progress,
                  struct snapshot_objects *ret_objects, struct error *error);

/* Whether packer_finish() may be called again, to send what the store has lost. The bytes of a
 * stream are gone. */
bool packer_can_repeat(const struct packer *packer);
/* After packer_finish() the packs may still be on their way into the cache, and the files have to
 * stay. This waits until they have arrived, or until interrupt_check() fails. */
void packer_await_cache(struct packer *packer);

/* Ends all work at once. `packer` may be NULL. */
void packer_free(struct packer *packer);
