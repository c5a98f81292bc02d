/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares answers to the canary. `canary` is that member of a recipe (host/engine/profile.h). What
 * a copy has to answer is {"exact": BOOL, "values": {POINTER: VALUE}}. Unless it is exact, only the
 * types of the values count.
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
