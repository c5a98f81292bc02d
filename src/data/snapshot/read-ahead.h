/* SPDX-License-Identifier: Apache-2.0 */
/* Memory can't be copied into processes before CRIU has created them. The storage would be idle
 * until then, so a leaf process reads the beginning of that memory into the page cache. */
#pragma once

#include "data/copy/helper.h"
#include "data/snapshot/snapshot.h"

/* Starts to read, up to 1 GiB. The caller stops it with helper_free(), and needs no result: the
 * data is verified when it is used. Returns NULL if there is nothing to gain. */
struct helper *snapshot_read_ahead(const struct snapshot *snapshot);
