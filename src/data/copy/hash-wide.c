/* SPDX-License-Identifier: Apache-2.0 */
/* This file is compiled with -mavx2. XXH_INLINE_ALL makes the functions of xxhash.h local to it, so
 * that they use AVX2, too, and do not replace those that the rest of the program uses. */
#define XXH_INLINE_ALL
/* In bytes. Bulk data is rarely in the cache, and the default of 320 hides little of the latency.
 */
#define XXH_PREFETCH_DIST 2048

#include "data/copy/hash.h"

#include "data/copy/hash-body.h"

const struct hash_operations hash_wide = {
    .begin = body_begin, .update = body_update, .end = body_end};
