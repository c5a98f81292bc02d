/* SPDX-License-Identifier: Apache-2.0 */
/* Writes bulk data again, without the pages that model files have. */
#pragma once

#include "data/bulk/bulk.h"
#include "data/bulk/writer.h"
#include "data/copy/progress.h"

/* `bulk` is the finished data of `writer`, and `references` are from model_search(). They replace
 * their pages. Each shard is cut before its first extent with such pages, and what remains behind
 * the cut goes to new shards. Runs a leaf process. The writer has to be finished again; after an
 * error it can only be freed. Codes of bulk_load() and of data/bulk/sink.h. */
int model_rewrite(struct bulk_writer *writer, const struct bulk *bulk,
                  const struct extent *references, size_t count, const struct progress *progress,
                  struct error *error);
