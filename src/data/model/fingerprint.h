/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tells one model file from another without reading all of it. A small file is hashed whole. Of a
 * large one, the header is hashed with a page of each tensor, because training, merging and
 * quantizing change whole tensors. The fingerprint lists these pages, so a comparison needs no
 * parser (docs/internals/snapshot-format.md).
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

/* What the fingerprints of one model may read. */
struct fingerprint_budget {
    uint64_t whole_bytes; /* of weights that are hashed whole; it shrinks */
    size_t samples;       /* of each file */
};

/* Adds the members of a fingerprint to `entry`. Returns 0 or a negative errno. */
int fingerprint_take(json_t *entry, int fd, bool has_weights, struct fingerprint_budget *budget);

bool fingerprint_exists(const json_t *entry);

/* Only a fingerprint with samples has the time of its file. */
bool fingerprint_has_time_of(const json_t *entry, int fd);

/* Samples miss an edit of a few bytes. Returns whether the time of the file hints at one. */
bool fingerprint_may_miss_write(const json_t *entry, int fd);

/* Starts the reads of a comparison, so that those of all files wait for the disk together. */
void fingerprint_read_ahead(const json_t *entry, int fd);

/* `entry` is untrusted. Returns 1 if the file matches, 0 if it doesn't, or a negative errno. */
int fingerprint_matches(const json_t *entry, int fd);
