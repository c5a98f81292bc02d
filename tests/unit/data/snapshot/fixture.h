/* SPDX-License-Identifier: Apache-2.0 */
/* Creates a temporary store and snapshots for a test. A function that fails ends the test
 * program. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "data/bulk/bulk.h"
#include "data/bulk/writer.h"
#include "data/snapshot/writer.h"
#include "data/store/store.h"

/* Creates a new directory in $TMPDIR or /tmp. The caller frees the path. */
char *fixture_root(void);
void fixture_root_remove(char *root); /* also frees the path */

/* Returns the store in this directory, which remains open until the program ends. */
struct store *fixture_store(const char *root);

/* Fills a buffer with pseudo-random bytes that depend only on the seed. */
void fixture_fill(void *data, size_t length, uint64_t seed);
uint64_t fixture_random(uint64_t *state);

/* Writes a file with such bytes and mode 0644. Its directory must exist. */
void fixture_file(int directory, const char *path, size_t length, uint64_t seed);
void fixture_text(int directory, const char *path, const char *text);
void fixture_directory(int directory, const char *path);

/* Writes the files of a test snapshot. They include an empty file, a nested directory and an empty
 * directory. */
void fixture_populate(int directory);

/* Publishes such a snapshot; `created` may be NULL. */
void fixture_snapshot(const char *root, const char *id, const char *created);

/* Appends an extent of `owner` with pseudo-random bytes to a shard, and registers it. */
struct bulk_writer *fixture_begin_bulk(struct snapshot_writer *writer, unsigned shards);
void fixture_extent(struct bulk_writer *bulk, unsigned shard, enum extent_kind kind, uint64_t owner,
                    uint64_t start, uint64_t length, uint64_t seed);

/* Loads one element of the index into `data`, and returns the result of bulk_load(). */
int fixture_read_extent(const struct bulk *bulk, const struct extent *extent, void *data,
                        struct error *error);

/* Adds bulk data in two shards: memory of process 7, with 12 288 bytes at 0x10000 (seed 1), the
 * same number of zeros after them, and 4 096 bytes at 0x20000 (seed 2); its device memory, with 1
 * MiB at 0x700000000000 (seed 3) in shard 1; and the contents of file 99, with 8 192 bytes at 0
 * (seed 4). */
void fixture_populate_bulk(struct snapshot_writer *writer);

/* Publishes such a snapshot with such bulk data. */
void fixture_bulk_snapshot(const char *root, const char *id);

/* Returns the number of entries in a directory, including hidden ones, or -1 if it does not
 * exist. */
int fixture_count(const char *format, ...) __attribute__((format(printf, 1, 2)));
bool fixture_exists(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* Runs `body` in a child with STASIS_FAULT=fault, and returns its status from waitpid(2). */
int fixture_child(int (*body)(const char *root), const char *root, const char *fault);
