/* SPDX-License-Identifier: Apache-2.0 */
/* Copies the files of a snapshot from a remote store to a local directory, as CRIU requires. */
#pragma once

#include "base/basic/error.h"

struct blobs;
struct manifest;

/* Copies all files but the shards into the empty directory `to`, many at the same time. A file that
 * is missing or too short is no error: the verification reports it. "snapshot-read",
 * "snapshot-write", "disk-full", "out-of-memory", "interrupted". */
int snapshot_fetch(struct blobs *blobs, const struct manifest *manifest, int to,
                   struct error *error);
