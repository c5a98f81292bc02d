/* SPDX-License-Identifier: Apache-2.0 */
/* Loads a snapshot into the page cache of the kernel, so that a later restore does not wait for the
 * disk. */
#pragma once

#include "data/copy/progress.h"
#include "data/snapshot/snapshot.h"

/* Reads all files with several threads in a leaf process. The shards of a remote store are read,
 * too, but only a cache on the way can keep them. "prefetch-memory": the snapshot is larger than
 * the available memory, and was not read. "copy-read", and the codes of data/bulk/load.h. */
int snapshot_prefetch(const struct snapshot *snapshot, const struct progress *progress,
                      struct error *error);
