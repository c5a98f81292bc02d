/* SPDX-License-Identifier: Apache-2.0 */
/* Compresses pieces of memory, each by itself, so that threads can restore them in any order. */
#pragma once

#include <stddef.h>

enum compression {
    COMPRESSION_NONE,
    COMPRESSION_LZ4,        /* a block of LZ4, without a frame */
    COMPRESSION_ZSTD,       /* a frame of Zstandard (RFC 8878) */
    COMPRESSION_AUTO,       /* as a setting only: compressor_choose() decides for each piece */
    COMPRESSION_AUTO_DENSE, /* only for chunks: the same, where bytes cost more than processors */
};

/* "none", "lz4", "zstd" and "auto", in the order of the first values, and NULL. */
extern const char *const compression_names[];

/* Returns the value with this name. COMPRESSION_NONE for any other text, and for NULL. */
enum compression compression_from_name(const char *name);

/* The state of one thread; zero at first. */
struct compressor {
    struct ZSTD_CCtx_s *zstd;
    struct ZSTD_DCtx_s *unzstd;
    char *output; /* aligned to COPY_ALIGNMENT, and at least as large as the last piece */
    size_t size;
};

/* Compresses up to 1 GiB into `compressor->output`. `ret_length` is the length of the result, or 0
 * if that would not be at least a sixteenth shorter. Returns 0 or -ENOMEM. */
int compressor_pack(struct compressor *compressor, enum compression method, const void *data,
                    size_t length, size_t *ret_length);

/* Returns the method with which a piece is stored soonest, by the time and the result of a sample.
 * `store_speed`: the bytes per second that the store accepts from this thread. */
enum compression compressor_choose(struct compressor *compressor, const void *data, size_t length,
                                   double store_speed);

void compressor_done(struct compressor *compressor);

/* Decompresses untrusted data to exactly `length` bytes, up to 1 GiB. -EBADMSG: it is invalid, or
 * has another length. -ENOMEM. */
int compression_unpack(enum compression method, const void *packed, size_t packed_length,
                       void *data, size_t length);

/* The same for many small pieces: the state of the library is kept. */
int compressor_unpack(struct compressor *compressor, enum compression method, const void *packed,
                      size_t packed_length, void *data, size_t length);
