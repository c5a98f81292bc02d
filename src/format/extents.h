/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The index of bulk data. It describes where each piece of memory is in the shards of a snapshot
 * (docs/snapshot-format.md). The index is a file of sorted records of fixed size. Readers search it
 * in the file, and need no memory for it, even if it has millions of extents.
 *
 * Codes: "snapshot-extents" for an invalid index, "snapshot-version" for kinds and forms that this
 * program does not know, "snapshot-read".
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "basic/error.h"
#include "copy/digest.h"

enum {
    EXTENT_ALIGNMENT = 4096,                  /* of starts, lengths, and offsets in shards */
    EXTENT_STORED_MAXIMUM = 64 * 1024 * 1024, /* maximum length of an extent that is not zero */
    EXTENT_RECORD_BYTES = 64,
};

/* The kind of memory, with the meaning of `owner` and `start`. The numbers are part of the format.
 */
enum extent_kind {
    EXTENT_PROCESS = 1, /* private memory of a process: its id in CRIU's images; an address */
    EXTENT_SHARED = 2,  /* shared memory: a process that has mapped it; an address there */
    EXTENT_DEVICE = 3,  /* device memory of a process: its id; an offset in the sequence of its
                           objects (gpumem/objects.h) */
    EXTENT_FILE = 4,    /* contents of a file: its number in the archives; an offset in it */
    EXTENT_FORKED = 5,  /* pages shared since a fork: the number of their set; an address */
    EXTENT_KINDS,
};

/* How the memory is stored. The numbers are part of the format. */
enum extent_form {
    EXTENT_ZERO = 0,  /* all bytes are zero, and not stored */
    EXTENT_PLAIN = 1, /* stored without compression */
    EXTENT_LZ4 = 2,   /* compressed (copy/compression.h) */
    EXTENT_ZSTD = 3,
};

struct extent {
    uint64_t owner;
    uint64_t start;
    uint64_t length;
    uint64_t offset; /* in the shard. With EXTENT_ZERO, offset, stored, shard and digest are 0. */
    uint64_t stored; /* length in the shard */
    uint32_t shard;
    uint8_t kind; /* enum extent_kind */
    uint8_t form; /* enum extent_form */
    uint16_t reserved;
    struct digest digest; /* of its blocks in the shard */
};

/* The shards of the index, given by their sizes. */
struct extent_shards {
    const uint64_t *sizes;
    size_t count;
};

/* "process", "shared", "device", "file" or "forked"; NULL for an unknown kind. */
const char *extent_kind_name(unsigned kind);

/* Returns the bytes that a valid extent takes in its shard: `stored`, and zeros up to the end of a
 * block. */
uint64_t extent_padded(const struct extent *extent);

/* Formats an extent as "memory of process 7 from 0x1000 to 0x3000". The caller frees the text. */
char *extent_describe(const struct extent *extent);

/* Compares extents by kind, owner and start, the order of the index. The result is like that of
 * strcmp(3). */
int extent_compare(const struct extent *a, const struct extent *b);

/* Checks that an extent is valid and may follow `previous` in the index. For the first extent,
 * `previous` is all zero. */
int extent_check(const struct extent *extent, const struct extent *previous,
                 const struct extent_shards *shards, struct error *error);

/* Convert an extent and the header to and from their format on disk. */
void extent_encode(const struct extent *extent, unsigned char ret_record[EXTENT_RECORD_BYTES]);
void extent_decode(const unsigned char record[EXTENT_RECORD_BYTES], struct extent *ret_extent);
void extent_encode_header(uint64_t count, unsigned char ret_record[EXTENT_RECORD_BYTES]);

/* An index that is open for reading. Several threads may use it at the same time. */
struct extent_index {
    int fd;
    uint64_t count;
    struct extent_shards shards;
};

/* Opens an index, and reads it completely to check each record. `fd` and `shards` remain the
 * caller's and must outlive the index, which needs no destructor. */
int extent_index_open(int fd, const struct extent_shards *shards, struct extent_index *ret_index,
                      struct error *error);

/* Iterates over extents in order. Each thread needs its own cursor. */
struct extent_cursor {
    const struct extent_index *index;
    uint64_t next; /* number of the next extent */
    uint64_t end;
    size_t used;   /* bytes of the buffer that were returned */
    size_t filled; /* bytes in the buffer */
    struct extent previous;
    unsigned char buffer[256 * EXTENT_RECORD_BYTES];
};

/* Initializes a cursor for up to `count` extents, beginning with number `first`. */
void extent_cursor_slice(const struct extent_index *index, uint64_t first, uint64_t count,
                         struct extent_cursor *ret_cursor);

/* Initializes a cursor for the extents of an owner that overlap the range from `start` to `start +
 * length`. The first and the last may extend beyond the range. Searches the file with about thirty
 * small reads. */
int extent_cursor_find(const struct extent_index *index, enum extent_kind kind, uint64_t owner,
                       uint64_t start, uint64_t length, struct extent_cursor *ret_cursor,
                       struct error *error);

/* Returns 1 and the next extent, or 0 at the end. Checks each extent again, because other users may
 * have changed the file. */
int extent_cursor_next(struct extent_cursor *cursor, struct extent *ret_extent,
                       struct error *error);
