/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes the files of a snapshot in format 3: cuts them into chunks, joins those into packs, and
 * sends the packs, the table of chunks and the manifest. It publishes nothing. The work is done in
 * a leaf process.
 */
#pragma once

#include <stdbool.h>

#include "base/basic/cleanup.h"
#include "base/basic/error.h"
#include "data/cache/cache.h"
#include "data/copy/compression.h"
#include "data/copy/progress.h"
#include "data/format/artifact.h"
#include "data/pack/donors.h"
#include "data/remote/transfer.h"

struct data_key;
struct journal;
struct manifest;
struct packer;

/* Starts nothing yet. `cache` may be NULL. `key` encrypts all objects; NULL: nothing does. The
 * arguments must outlive the packer. */
struct packer *packer_new(struct transfer *transfer, struct cache *cache,
                          const struct data_key *key);

/* These three come before packer_follow() and packer_finish(). By default chunks are not
 * compressed. Encoded packs wait in memory unless there is a `scratch` directory, which must
 * outlive the packer. Without a `search`, no pack of the snapshot is that of another one. */
void packer_set_compression(struct packer *packer, enum compression compression);
void packer_set_scratch(struct packer *packer, const char *scratch);
void packer_set_donors(struct packer *packer, donor_search *search, void *context);

/* Optional. Begins to send the shards beneath `directory` while they are written, and returns the
 * journal for their writers (data/pack/journal.h), which belongs to the packer. With `idle`, the
 * work takes only processors that nothing else wants, until packer_hurry() or packer_finish(). A
 * failure of the store is reported by packer_finish(). "system", "out-of-memory". */
int packer_follow(struct packer *packer, int directory, bool idle, struct journal **ret_journal,
                  struct error *error);
void packer_hurry(struct packer *packer);

/* Sends what the store lacks of the files that `manifest` lists, beneath `directory`, and `text`,
 * which is its manifest.json. May be called again, and then looks whether the store still has
 * everything. Without packer_follow(), the same files and donors always give the same objects. The
 * caller releases them. */
int packer_finish(struct packer *packer, int directory, const struct manifest *manifest,
                  const char *text, const struct progress *progress,
                  struct snapshot_objects *ret_objects, struct error *error);

/* After packer_finish() the packs may still be on their way into the cache, and the files have to
 * stay. This waits until they have arrived, or until interrupt_check() fails. */
void packer_await_cache(struct packer *packer);

/* Ends all work at once. `packer` may be NULL. */
void packer_free(struct packer *packer);
