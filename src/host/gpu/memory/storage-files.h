/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Files of the storage path (host/gpu/memory/storage.h) in a snapshot that is being written. The
 * GPU worker writes `device/N.json`, which describes the device memory of process N
 * (host/gpu/memory/objects.h), and the bytes as bulk data (data/bulk/bulk.h) in `device/N`. The
 * owner of the snapshot then moves the bytes to the snapshot's other bulk data.
 */
#pragma once

#include <sys/types.h>

#include "base/basic/cleanup.h"
#include "data/bulk/bulk.h"
#include "data/bulk/writer.h"
#include "host/gpu/memory/objects.h"

/* --- the worker --- */

struct stored_writer {
    int directory; /* the directory device/N */
    struct bulk_writer *bulk;
};

/* Creates the files for a process, and replaces older ones. `directory`: that of the snapshot.
 * `inner`: the process's id in CRIU's images. */
int stored_writer_open(int directory, pid_t inner, struct stored_writer *ret_writer,
                       struct error *error);

/* Completes the files, when all bytes are in the shards and their extents are registered.
 * `directory`, `inner`: as above. */
int stored_writer_finish(struct stored_writer *writer, int directory, pid_t inner,
                         const struct device_objects *objects, struct error *error);

void stored_writer_done(struct stored_writer *writer);

/* Opens the saved memory of a process, in a snapshot that is complete or still being written.
 * -ENOENT without a message: the process has no saved memory. */
int stored_open(int directory, pid_t inner, struct bulk **ret_bulk,
                struct device_objects *ret_objects, struct error *error);

/* --- the process that owns the snapshot --- */

/* Moves the memory of all processes to the snapshot's bulk data, and writes the index. Everything
 * else has to be registered there already. `count`: the expected number of processes. Open files
 * stay valid. "snapshot-extents", "snapshot-write", … */
int stored_adopt(int directory, size_t count, struct bulk_writer *bulk, struct error *error);
