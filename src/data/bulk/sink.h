/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A sink of the copy engine that writes objects to the shards of a snapshot. Each thread appends to
 * its own shard, and calculates the checksum of a piece while it is still in the cache of the
 * processor. The job runs in a leaf process. It records the extents in a file in memory, which the
 * process that owns the snapshot reads afterwards. The bulk writer may name a stream for the
 * shards, and a matcher that keeps weights out of them.
 */
#pragma once

#include "base/basic/cleanup.h"
#include "data/bulk/writer.h"
#include "data/copy/engine.h"

struct bulk_sink;

/* Returns the kind, the owner and the start of an object of the job. Called by all threads. */
typedef struct extent (*bulk_sink_identify)(void *context, size_t object);

/* Creates a sink for a job with `threads` threads. It borrows one shard for each, and returns them
 * when the job has succeeded; those of a failed job are not used again. `bulk` must outlive the
 * job. "system", "snapshot-write", "disk-full". */
int bulk_sink_new(struct bulk_writer *bulk, unsigned threads, bulk_sink_identify identify,
                  void *context, struct bulk_sink **ret_sink, struct error *error);

enum bulk_zeros {
    BULK_STORES_ZEROS,
    BULK_OMITS_ZEROS, /* searches the data for zeros, and does not store them */
};

/* Returns the endpoint for the copy engine. The lengths of objects must be multiples of
 * EXTENT_ALIGNMENT. */
struct copy_endpoint bulk_sink_endpoint(struct bulk_sink *sink, enum bulk_zeros zeros);

/* Registers all extents after the job has succeeded, and returns the shards, so it is called once.
 * `bytes` is the total length of the objects. "snapshot-extents": some data was not written. */
int bulk_sink_register(struct bulk_sink *sink, uint64_t bytes, struct error *error);

/* `sink` may be NULL. */
void bulk_sink_free(struct bulk_sink *sink);

DEFINE_CLEANUP(free_bulk_sink, struct bulk_sink *, bulk_sink_free)
