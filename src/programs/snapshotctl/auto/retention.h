/* SPDX-License-Identifier: Apache-2.0 */
/* Removes the snapshots of `snapshotctl run --auto` that are replaced, long unused, or beyond the
 * quota of a directory. It never touches one with another kind of id. */
#pragma once

#include <stdint.h>

#include "base/basic/reporter.h"
#include "data/store/store.h"

/* Records in the store that an id is in use, for all machines that share it. */
void auto_retention_mark_used(struct store *store, const char *id);

/* For a caller that has just saved `id`, whose new version stays in any case. `quota`: as in struct
 * cache_options. Returns the number of other ids that the quota has cost. */
unsigned auto_retention_apply(struct store *store, const char *id, uint64_t quota,
                              struct reporter *reporter);
