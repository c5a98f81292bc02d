/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets the disk work while shards are still written. The kernel begins only when a tenth of the
 * memory is dirty (dirty_background_ratio), so fsync(2) would have to wait for most of the data. A
 * leaf process does this, because the threads that copy from a frozen source must not wait for the
 * disk.
 */
#pragma once

#include "base/basic/leaf.h"
#include "data/copy/progress.h"

/* Follows the shards beneath the directory of a new snapshot until leaf_abandon(). Does nothing on
 * a tmpfs, or without cachestat(2) of Linux 6.5. Errors of the disk are left to fsync(2). */
struct leaf writeback_start(int directory);

/* Waits until little is left for fsync(2), which can't be interrupted, and ends the process.
 * Reports how many bytes are on the disk meanwhile. Errors: those of
 * interrupt_check(). */
int writeback_finish(struct leaf *leaf, const struct progress *progress, struct error *error);
