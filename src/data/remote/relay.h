/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies the objects of a snapshot from one object store to another, as they are. Each one is
 * fetched into a file without a name, checked, and sent. The work is done in a leaf process.
 */
#pragma once

#include "base/basic/error.h"
#include "data/copy/progress.h"
#include "data/remote/transfer.h"

struct relay {
    struct transfer *from, *to;
    const struct snapshot_objects *objects;
    const char *scratch; /* a directory. At most 4 GiB and half of its free space are used. */
};

/* Skips the objects that `to` has. "snapshot-damaged", "snapshot-write", "disk-full", and the codes
 * of data/remote/transfer.h. */
int relay_run(const struct relay *relay, const struct progress *progress, struct error *error);
