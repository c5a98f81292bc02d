/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads shards past the page cache (O_DIRECT, open(2)) where that is faster. With a fast disk,
 * allocating pages for the cache and copying from them takes longer than the reading itself.
 *
 * The cache is better for data that it has already, and with a slow or busy disk: then it costs no
 * time, and other restores of the same snapshot needn't read the data again.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct direct_reader;

/* Returns whether the page cache has the data at this offset of a file; true if that is unknown. */
bool page_is_cached(int fd, uint64_t offset);

/* `shards`: descriptors, or negative numbers for missing files. They remain the caller's. */
struct direct_reader *direct_reader_new(const int *shards, size_t count);

/* Returns whether the data at this offset is on a local disk, and not in the page cache. */
bool direct_reader_applies(const struct direct_reader *reader, size_t shard, uint64_t offset);

/* Decides how to read whole blocks. Returns a descriptor with O_DIRECT, which belongs to the
 * reader, or -1 if the page cache is better. Several threads may call this at the same time. After
 * a failed direct read, the caller reads in the ordinary way, which reports errors of the disk. */
int direct_reader_choose(struct direct_reader *reader, size_t shard, uint64_t offset,
                         size_t length);

/* `reader` may be NULL. */
void direct_reader_free(struct direct_reader *reader);
