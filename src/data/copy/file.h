/* SPDX-License-Identifier: Apache-2.0 */
/* Files as a source of the copy engine, and functions that copy files with it. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "data/copy/engine.h"

/* The objects are either descriptors (`fds`) or, if that is NULL, paths beneath `directory`. Paths
 * are opened for each range, so that any number of files can be copied with few descriptors. All
 * data remains the caller's. */
struct copy_files {
    const int *fds;
    int directory;
    const char *const *paths;
    const uint64_t *offsets; /* for a source: the offset of each object in its file; NULL: 0 */
};

/* Returns a source that reads files with pread(2). Holes are not read. */
struct copy_endpoint copy_source_files(struct copy_files *files);

/*
 * Copies each regular file `from[i]` to the empty file `to[i]`, with holes where the data is zero.
 * Runs `threads` (0: one for each processor) in a leaf process. Does not call fsync(2).
 * "disk-full", "copy-read", "copy-write".
 */
int copy_descriptors(const int *from, const int *to, size_t count, unsigned threads,
                     const struct progress *progress, struct error *error);

/* The same for the first `size` bytes of one file. */
int copy_descriptor(int from, int to, uint64_t size, struct error *error);
