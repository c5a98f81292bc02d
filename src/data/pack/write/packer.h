/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The packer uploads the files of a snapshot to an object store, in format 3
 * (docs/snapshot-format.md). It publishes nothing: the store writes the tag afterwards.
 *
 * A *chunk* is a piece of a file, about 40 KiB, named by its digest. Its contents decide where it
 * ends, so equal data gives equal chunks at any offset. A *pack* is an object of the store with
 * many chunks, each compressed and encrypted on its own. The *table of chunks* lists the chunks of
 * each file, and where they are in which pack. The *index* exists only in memory: it finds a chunk
 * by its digest, among those of the new snapshot and of its *parents*, a few earlier snapshots of
 * the store. A chunk that is in the index is usually not uploaded again.
 *
 * The caller (packer.c) forks a leaf process, stasis-packer. Its main thread (pipeline.c) makes all
 * decisions, and three thread pools do the reading and computing. A file takes these steps, and
 * different parts of a snapshot are at different steps at the same time:
 *
 * - The main thread divides it into ranges of 8 MiB (range-queue.c).
 * - Chunker threads cut each range into chunks, and compute their digests (chunker.c).
 * - The main thread looks each chunk up (index.c), and assigns new ones to packs (plan.c).
 * - Encoder threads read the chunks of a full pack again, and encode them into the spool. Chunks
 *   that need no encoding stay in their file (pending-pack.c).
 * - stasis-transfer uploads the pack, unless the store has it (uploader.c).
 * - Cache writers add the pack to the node's cache (uploader.c).
 *
 * The main thread goes through five phases:
 *
 * 1. Waiting, until the snapshot is complete or large enough to be worth the tables of its parents.
 *    It then loads these into the index.
 * 2. Chunking. During a checkpoint this follows the shards while they grow (journal.h). The other
 *    files and the manifest come with packer_finish(). At the end, the plan drops the packs of
 *    parents of which it uses too little. Chunks of a dropped pack go into new packs.
 * 3. Confirming that the store still has the remaining packs of parents. Missing ones are dropped.
 * 4. Encoding the last packs. The position of each chunk is then known, and the table is made.
 * 5. Uploading the table and the last packs. The process answers, fills the cache, and ends.
 *
 * A download has no process of its own (data/pack/read/reader.h). The reader fetches the table, and
 * maps each read of a file to ranges of packs. It takes these from the cache or the store, and the
 * thread that reads decodes and verifies the chunks. Both directions use data/pack/coder.h.
 *
 * In this folder, only this header and journal.h are for other code.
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
struct journal;
struct manifest;
struct packer;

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

/* These three come before packer_follow() and packer_finish(). By default chunks are not
 * compressed. Encoded packs wait in memory unless there is a `scratch` directory, which must
 * outlive the packer. Without a `search`, no pack of the snapshot is that of another one. */
void packer_set_compression(struct packer *packer, enum compression compression);
void packer_set_scratch(struct packer *packer, const char *scratch);
void packer_set_parent_search(struct packer *packer, parent_search *search, void *context);

/* Also comes before them. Each pack that the store has already is then read and compared with its
 * digest, instead of only being looked up. "snapshot-damaged" if a wrong one can't be replaced. */
void packer_distrust_store(struct packer *packer);

/* Optional. Begins to send the shards beneath `directory` while they are written, and returns the
 * journal for their writers (data/pack/write/journal.h), which belongs to the packer. With `idle`,
 * the work takes only processors that nothing else wants, until packer_raise_priority() or
 * packer_finish(). A failure of the store is reported by packer_finish(). "system",
 * "out-of-memory". */
int packer_follow(struct packer *packer, int directory, bool idle, struct journal **ret_journal,
                  struct error *error);
void packer_raise_priority(struct packer *packer);

/* Sends what the store lacks of the files that `manifest` lists, beneath `directory`, and `text`,
 * which is its manifest.json. May be called again, to send what the store has lost.
 * Without packer_follow(), the same files and parents always give the same objects. The
 * caller releases them. */
int packer_finish(struct packer *packer, int directory, const struct manifest *manifest,
                  const char *text, const struct progress *progress,
                  struct snapshot_objects *ret_objects, struct error *error);

/* After packer_finish() the packs may still be on their way into the cache, and the files have to
 * stay. This waits until they have arrived, or until interrupt_check() fails. */
void packer_await_cache(struct packer *packer);

/* Ends all work at once. `packer` may be NULL. */
void packer_free(struct packer *packer);
