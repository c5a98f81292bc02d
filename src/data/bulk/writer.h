/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates the bulk data of a new snapshot. The data does not pass through these functions: the copy
 * engine and the GPU workers write it directly to the shards and calculate its checksums. The
 * process that owns the snapshot only registers the extents.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "base/basic/cleanup.h"
#include "base/basic/error.h"
#include "data/copy/compression.h"
#include "data/format/extents.h"
#include "data/format/layout.h"

struct bulk_writer;
struct shard_stream;

/* Creates the directory `bulk` beneath `directory`, which remains the caller's and must outlive the
 * writer. "snapshot-write", "disk-full". */
int bulk_writer_new(int directory, struct bulk_writer **ret_writer, struct error *error);

/* How jobs that start later compress their data (data/bulk/sink.h). By default they don't. */
void bulk_writer_set_compression(struct bulk_writer *writer, enum compression compression);
enum compression bulk_writer_compression(const struct bulk_writer *writer);

/* For shards that are sent to an object store: jobs that start later write to the stream instead of
 * the files. It must outlive the writer. By default it is NULL. */
void bulk_writer_set_stream(struct bulk_writer *writer, struct shard_stream *stream);
struct shard_stream *bulk_writer_stream(const struct bulk_writer *writer);

/* Finds memory that model files have, before it is stored. It runs in the threads of a job. */
struct bulk_matcher {
    void *(*open)(void *context); /* returns the state of a thread */
    /* Returns the number of extents of the form EXTENT_MODEL within `piece`. They are sorted, and
     * valid until the next call. */
    size_t (*match)(void *thread, const struct extent *piece, const void *data,
                    const struct extent **ret_references);
    void (*close)(void *thread);
    void *context;
};

/* For jobs that start later; NULL, the default: they store all. `matcher` must outlive them. */
void bulk_writer_set_matcher(struct bulk_writer *writer, const struct bulk_matcher *matcher);
const struct bulk_matcher *bulk_writer_matcher(const struct bulk_writer *writer);

/* Removes the extents that a matcher has found, and returns them. The caller frees them, and has to
 * register others for their memory. "out-of-memory". */
int bulk_writer_take_references(struct bulk_writer *writer, struct extent **ret_references,
                                size_t *ret_count, struct error *error);

/* Lends `count` shards with consecutive numbers, from `ret_first` on, to one job. No other job gets
 * them before they are returned, so jobs that run at the same time never write to the same file.
 * Creates files where too few are free. All together there are at most MANIFEST_SHARDS_MAXIMUM.
 * "snapshot-write", "disk-full". */
int bulk_writer_lend(struct bulk_writer *writer, unsigned count, unsigned *ret_first,
                     struct error *error);

/* Ends a loan: nothing writes to these shards any more. A later job may append to them. */
void bulk_writer_return(struct bulk_writer *writer, unsigned first, unsigned count);

/* Returns a descriptor of a lent shard for pwrite(2), which other processes may inherit. The writer
 * closes it. Bytes that belong to no extent must remain zero. */
int bulk_writer_shard(const struct bulk_writer *writer, unsigned shard);

/* Moves the file `path` beneath `from` to the snapshot as a further shard, and returns its number.
 * It must be on the same file system. Descriptors of the file stay valid. "snapshot-write". */
int bulk_writer_adopt(struct bulk_writer *writer, int from, const char *path, struct error *error);

/* Registers an extent. Extents may come in any order; bulk_writer_finish() checks them. After that
 * no extent can be added ("snapshot-extents"). */
int bulk_writer_add(struct bulk_writer *writer, const struct extent *extent, struct error *error);

/* Writes the index, after all data was written to the shards. Further calls have no effect. Codes
 * of data/format/extents.h, "snapshot-write", "disk-full", "out-of-memory". */
int bulk_writer_finish(struct bulk_writer *writer, struct error *error);

/* Forgets all extents, also after bulk_writer_finish(), so that they can be registered anew. The
 * shards keep their data, and are not lent again. */
void bulk_writer_restart(struct bulk_writer *writer);

/* Lists a file that extents refer to, as in struct manifest_model, and returns its number. There
 * are at most MANIFEST_MODELS_MAXIMUM. */
uint32_t bulk_writer_add_model(struct bulk_writer *writer, const char *path, uint64_t bytes,
                               const struct digest *rest);

/* Returns the member "models" of the manifest, which belongs to the writer, or NULL if no file is
 * listed. `writer` may be NULL. */
json_t *bulk_writer_models(const struct bulk_writer *writer);

/* Whether bulk_writer_adopt() has added a shard. */
bool bulk_writer_has_adopted(const struct bulk_writer *writer);

/* Whether `path` is one of the shards. `writer` may be NULL. */
bool bulk_writer_has_shard(const struct bulk_writer *writer, const char *path);

/* Returns the member "bulk" of the manifest, as a new reference. */
json_t *bulk_writer_json(const struct bulk_writer *writer);

/* Frees the writer, but does not remove any files. `writer` may be NULL. */
void bulk_writer_free(struct bulk_writer *writer);

DEFINE_CLEANUP(free_bulk_writer, struct bulk_writer *, bulk_writer_free)
