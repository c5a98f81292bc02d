/* SPDX-License-Identifier: Apache-2.0 */
/* Loads a snapshot into the page cache of the kernel, or from an object store into the cache of the
 * node, so that a later restore does not wait for the disk or the network. */
#pragma once

#include "data/copy/progress.h"
#include "data/snapshot/snapshot.h"

/* Reads all files with several threads in a leaf process. What the cache has already is checked and
 * mended, too, unless the caller `trusts_cache` because a restore is about to do that.
 * "prefetch-memory": a local snapshot is larger than the available memory, and was not read.
 * "cache-incomplete": there is no cache, or it did not take everything. "copy-read", and the codes
 * of data/bulk/load.h. */
int snapshot_prefetch(const struct snapshot *snapshot, bool trusts_cache,
                      const struct progress *progress, struct error *error);
