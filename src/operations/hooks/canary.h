/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares answers to the canary. `canary` is that member of a recipe (host/engine/profile.h). What
 * a copy has to answer is {"exact": BOOL, "values": {POINTER: VALUE}}. Unless it is exact, only the
 * types of the values count.
 *
 * Each token delays a start, so the profile of vLLM asks for only two, with two candidates each.
 * The first comes from the prompt, and the second from a decode step, which reads the key-value
 * cache. These are the faults that each kind of canary has noticed in vLLM 0.36 with SmolLM2-135M,
 * on the processor. The zeros were written to 21 random places of the weight matrices in a copy's
 * memory.
 *
 *   tokens x candidates                          2 x 2   4 x 1   2 x 1   1 x 2
 *   4 KiB of zeros                                  10       9       7       8
 *   64 KiB of zeros                                 19      17      16      17
 *   1 MiB of zeros, or a whole smaller matrix       21      21      21      21
 *   a decode step finds an empty cache             yes     yes     yes      no
 *
 * vLLM lets a request choose its data-parallel rank only when it generates text. For embeddings, it
 * gets as many requests as it has ranks, and distributes them itself.
 */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"

/* Makes that from two answers of the source: a new reference. It is exact if they agree. Error:
 * "canary-failed" if they have none of the canary's values, too large ones, or no numbers. */
int canary_expect(const json_t *canary, json_t *first, json_t *second, json_t **ret_expected,
                  struct error *error);

/* `ranks` is as from profile_ranks(), or NULL for an engine with one. */
unsigned canary_rank_count(const json_t *ranks);

/* Returns the request for one of them, a new reference. */
json_t *canary_request_new(const json_t *canary, const json_t *ranks, unsigned rank);

/* Names the rank in an error, if there are several. Returns `result`. */
int canary_name_rank(const json_t *ranks, unsigned rank, int result, struct error *error);

/* Error: "canary-differs", with the first difference. */
int canary_compare(const json_t *canary, const json_t *expected, json_t *answer,
                   struct error *error);
