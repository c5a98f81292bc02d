/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tells one file from another, if possible without reading all of it. A small file is hashed whole.
 * Of large weights, the header is hashed with a page of each tensor, because training, merging and
 * quantizing change whole tensors. The fingerprint lists these pages, so a comparison needs no
 * parser (docs/internals/snapshot-format.md). Any other large file has samples, too, but they only
 * show quickly that it differs.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>
#include <time.h>

/* What a number of fingerprints may read. */
struct fingerprint_budget {
    uint64_t whole_bytes; /* of large files that are hashed whole; it shrinks */
    size_t samples;       /* of each file */
    uint64_t until_usec;  /* of clock_now_usec(), for fingerprint_add_whole() */
};

/* Adds the members of a fingerprint to `entry`. Returns 0 or a negative errno. */
int fingerprint_take(json_t *entry, int fd, bool is_large, struct fingerprint_budget *budget);

/* For fingerprint_add_whole(). The clients of a first start wait meanwhile. */
struct fingerprint_budget fingerprint_budget_for_whole(void);

/* Adds the hash of the whole file to a fingerprint with samples, if the budget allows that and the
 * file has not been written to since. */
void fingerprint_add_whole(json_t *entry, int fd, struct fingerprint_budget *budget);

bool fingerprint_exists(const json_t *entry);

/* Whether its samples leave so much out that they can't show an equal file. */
bool fingerprint_needs_whole(const json_t *entry);

/* Whether it has samples, and is of this very file as that is now. */
bool fingerprint_is_current(const json_t *entry, int fd);

json_t *fingerprint_describe_time(struct timespec time);

/* Starts the reads of a comparison, so that those of all files wait for the disk together. */
void fingerprint_read_ahead(const json_t *entry, int fd);

enum fingerprint_result {
    FINGERPRINT_MATCHES,
    FINGERPRINT_DOUBTFUL, /* the samples are equal, but the time hints at a change between them */
    FINGERPRINT_DIFFERS,
};

/* `entry` is untrusted. Returns an enum fingerprint_result, or a negative errno. */
int fingerprint_compare(const json_t *entry, int fd);
