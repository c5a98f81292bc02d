/* SPDX-License-Identifier: Apache-2.0 */
/* Memory can't be copied into processes before CRIU has created them. The storage would be idle
 * until then, so a leaf process reads that memory ahead. The caller stops it with helper_free(),
 * and needs no result: the data is verified when it is used. Both functions return NULL if there is
 * nothing to gain. */
#pragma once

#include <stdbool.h>

#include "data/copy/helper.h"
#include "data/snapshot/snapshot.h"

/* Starts to read from a disk into the page cache, up to 1 GiB. */
struct helper *snapshot_read_ahead(const struct snapshot *snapshot);

/* Starts to read from an object store into its cache, with the beginning of device memory if that
 * is wanted. Let it run beside the loads: they share the work through the cache, and stopping it
 * would waste the bytes that are on their way. See blobs_yield_ahead(). */
struct helper *snapshot_download_ahead(const struct snapshot *snapshot, bool device_memory);
