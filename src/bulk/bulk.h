/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the bulk data of a snapshot: memory that is not in CRIU's images, but in a few large files
 * (shards) with an index of extents.
 */
#pragma once

#include "basic/cleanup.h"
#include "basic/error.h"
#include "format/extents.h"
#include "snapshot/snapshot.h"

struct bulk;

/* Opens the bulk data of a snapshot and checks its whole index. A snapshot without bulk data has an
 * empty index. The snapshot must remain open. "snapshot-damaged" (the index does not match its
 * checksum), "copy-read", and the codes of format/extents.h. */
int snapshot_open_bulk(const struct snapshot *snapshot, struct bulk **ret_bulk,
                       struct error *error);

/* Opens bulk data that does not belong to a snapshot, in `bulk/` beneath `directory`. The checksum
 * of its index is unknown and not checked. The caller may close `directory` afterwards. Codes as
 * above. */
int bulk_open_directory(int directory, struct bulk **ret_bulk, struct error *error);

/* Returns the index of extents (format/extents.h), which belongs to the bulk data. */
const struct extent_index *bulk_index(const struct bulk *bulk);

/* Returns a descriptor of a shard, for callers that read it by other means and verify the digests
 * themselves. It belongs to the bulk data. Returns a negative errno if the file can't be opened,
 * and -EREMOTE if it is in a remote store (snapshot_source()), from which only the functions below
 * read. */
int bulk_shard(const struct bulk *bulk, uint32_t shard);

/* Returns how many threads should read extents. Those that wait for a disk need no processor. */
unsigned bulk_threads(const struct bulk *bulk);

/* Reads the memory of an extent, `extent->length` bytes, and verifies its checksum. Several threads
 * may read at the same time. "snapshot-damaged", "snapshot-read". */
int bulk_read_extent(const struct bulk *bulk, const struct extent *extent, void *buffer,
                     struct error *error);

/* Maps the shards on a tmpfs, so that bulk_view_extent() needn't copy their data. */
void bulk_map_shards(struct bulk *bulk);

/* The steps of bulk_read_extent(), for extents that are not zero. The first one returns a
 * descriptor of the shard with O_DIRECT, or -1 (bulk/direct-reader.h). Call it once for each
 * extent. */
int bulk_direct_shard(const struct bulk *bulk, const struct extent *extent);

/* Reads, verifies and decompresses. `ret_data` is `buffer`, or in a mapped shard. */
int bulk_view_extent(const struct bulk *bulk, const struct extent *extent, int direct, void *buffer,
                     const void **ret_data, struct error *error);

/* Verifies and decompresses blocks that the caller has read. `ret_data` is `blocks` or `buffer`. */
int bulk_decode_extent(const struct extent *extent, const void *blocks, void *buffer,
                       const void **ret_data, struct error *error);

/* Reads bytes of a shard without verification. `ret_length` is less than `length` only at the end
 * of the shard. "snapshot-read". */
int bulk_read_shard(const struct bulk *bulk, uint32_t shard, uint64_t offset, void *buffer,
                    size_t length, size_t *ret_length, struct error *error);

/* Verifies the checksum of an extent without returning its memory. Codes as above. */
int bulk_check_extent(const struct bulk *bulk, const struct extent *extent, struct error *error);

/* `bulk` may be NULL. */
void bulk_free(struct bulk *bulk);

DEFINE_CLEANUP(free_bulk, struct bulk *, bulk_free)
