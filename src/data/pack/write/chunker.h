/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Content-defined chunking: cuts a range of a file at positions that depend only on its contents.
 * So equal bytes at another offset give equal chunks, except at their edges. Threads cut the ranges
 * of a file in parallel: two neighbouring ranges find the same cut between them independently.
 */
#pragma once

#include "data/format/chunks.h"
#include "data/pack/coder.h"
#include "data/pack/write/stream.h"

/* A file of the snapshot. */
struct pack_input {
    char *path;
    size_t serial; /* counts the inputs of a range queue */
    size_t number; /* among the files of the manifest, once that is known */
    bool small;    /* it shares a pack with other files */
    /* Only for a shard that is sent while it is written. Its bytes are there only for a while. */
    struct shard_stream *stream;
    unsigned shard;
};

/* Returns a descriptor, or a negative errno. This and the next: "snapshot-read". */
int pack_input_open(const struct pack_input *input, int directory, struct error *error);

/* Reads exactly `length` bytes. */
int pack_input_read(const struct pack_input *input, int fd, void *data, size_t length,
                    uint64_t offset, struct error *error);

enum {
    INPUT_RANGE_BYTES = 8 << 20,
    INPUT_RANGE_OVERLAP_BYTES = 2 << 20, /* how far beyond its bounds a range may begin and end */
    /* How far before its first chunk a range is read, to find the cut there. */
    INPUT_RANGE_LOOKBACK_BYTES = INPUT_RANGE_OVERLAP_BYTES + (256 << 10),
};

/* Large snapshots get larger chunks, so that the table has room for all. */
enum chunk_size {
    CHUNK_SIZE_SMALL, /* about 40 KiB */
    CHUNK_SIZE_LARGE, /* about 640 KiB */
    CHUNK_SIZE_FIXED, /* CHUNK_BYTES_MAXIMUM, whatever the contents are */
};

struct input_range {
    const struct pack_input *input;
    /* A bound that is not exact is a multiple of INPUT_RANGE_BYTES, and moves to a cut after it. */
    uint64_t from, to;
    bool exact_from, exact_to; /* the latter: `to` is the end of the file */
    enum chunk_size chunk_size;
    uint64_t left; /* bytes of the snapshot that come after it; UINT64_MAX: not known yet */

    /* The result, never empty. Only `start`, `length` and `digest` are set, and the form is
     * CHUNK_ZERO or CHUNK_PLAIN. The owner frees them. */
    struct chunk *chunks;
    size_t count;
};

/* Reads the file beneath `directory`, and replaces the chunks. "snapshot-read", "out-of-memory". */
int chunker_cut_range(struct input_range *range, int directory, struct chunk_coder *coder,
                      struct error *error);
