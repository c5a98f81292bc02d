/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files of a local directory as blobs.
 *
 * With a fast disk, allocating pages for the page cache and copying from them takes longer than the
 * reading itself, so large reads go past it (O_DIRECT, open(2)). The cache is better for data that
 * it has already, and with a slow or busy disk: then it costs no time, and other restores of the
 * same snapshot needn't read the data again.
 *
 * Many containers and some machines forbid io_uring(7). There each read blocks, and more threads
 * keep the disk busy instead.
 */
#pragma once

#include "data/blob/blob.h"

/* `directory` remains the caller's. Only blob_open() uses it. */
struct blobs *blobs_of_directory(int directory);

/* Returns a regular file of this size as one of these blobs. Takes over `fd`. */
struct blob *blob_of_file(struct blobs *blobs, int fd, uint64_t size);

/* Whether a read at `offset` would go past the page cache, for which it has to be aligned. */
bool blob_file_is_cold(const struct blob *blob, uint64_t offset);

/* `threads` of `struct blob_ops` for such a blob, judged by whether the byte at `offset` is in the
 * page cache. */
unsigned blob_file_threads(const struct blob *blob, uint64_t offset, enum blob_access access);

/* Whether the page of a file at `offset` is in the page cache. True if that is unknown. */
bool file_page_is_cached(int fd, uint64_t offset);

/* Reads of files past the page cache, to find out how fast their storage is. Zero at first. */
struct read_sample {
    uint64_t bytes, usec;
};

/* Reads a file from `start` on, at most up to `end`. Returns true once the sample is large enough,
 * which takes about a twentieth of a second. No other thread may use `fd` meanwhile. */
bool read_sample_add(struct read_sample *sample, int fd, uint64_t start, uint64_t end);

/* Returns bytes per second, or 0 if nothing could be read. */
double read_sample_rate(const struct read_sample *sample);
