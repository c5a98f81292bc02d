/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes an index of extents (format/extents.h). Extents are added in any order, because several
 * threads and devices write them. They are sorted on disk, so that the writer needs less than 5 MiB
 * of memory plus 4 KiB for each 65 536 extents.
 */
#pragma once

#include "basic/cleanup.h"
#include "basic/error.h"
#include "format/extents.h"

struct extent_writer;

/* Totals of an index. */
struct extent_totals {
    uint64_t extents;             /* number of extents */
    uint64_t kinds[EXTENT_KINDS]; /* bytes of memory of each kind */
    uint64_t zero;                /* bytes of memory that are zero and not stored */
    uint64_t saved;               /* bytes by which compression has made the shards smaller */
};

/* Creates a writer. Extents that do not fit into memory are stored in a file without a name in
 * `directory`, which remains the caller's. */
struct extent_writer *extent_writer_new(int directory);

/* Adds a copy of the extent. It is checked when the index is written. "snapshot-write",
 * "disk-full". */
int extent_writer_add(struct extent_writer *writer, const struct extent *extent,
                      struct error *error);

/* Writes the index to the empty file `fd`. May be called only once. Codes of format/extents.h,
 * "snapshot-write", "disk-full", "out-of-memory". */
int extent_writer_finish(struct extent_writer *writer, int fd, const struct extent_shards *shards,
                         struct extent_totals *ret_totals, struct error *error);

/* `writer` may be NULL. */
void extent_writer_free(struct extent_writer *writer);

DEFINE_CLEANUP(free_extent_writer, struct extent_writer *, extent_writer_free)
