/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the pages of bulk data that model files have, too. The first pass looks up each page in an
 * index (data/model/search-index.h). A page that is found is a seed: it says where the rest of its
 * tensor would be. The second pass compares the pages around seeds with the files.
 *
 * Tensors are found at multiples of 8 bytes. If an engine keeps one in slices, the first pages of a
 * slice may be stored. Of two files with the same tensor, only one is used for it. By its source,
 * vLLM 0.36 cuts two kinds of layer within rows for tensor parallelism, interleaves or slices
 * experts, quantizes fused FP8 layers again if each tensor has one scale, and converts FP8 in
 * blocks, AWQ, GPTQ and MXFP4.
 */
#pragma once

#include "data/bulk/bulk.h"
#include "data/copy/progress.h"
#include "data/model/model-set.h"
#include "data/model/search-index.h"

enum { MODEL_EXTENT_MAXIMUM = 2 << 20 }; /* the buffers of a load are as long as its extents */

/* Returns extents of the form EXTENT_MODEL in the order of an index, which the caller frees. Each
 * is a part of one stored extent, and its `shard` is the number of a file in `set`. `progress` has
 * an element for each pass. The caller must be a leaf. "model-changed", and the errors of
 * bulk_load(). */
int model_search(const struct bulk *bulk, const struct model_set *set,
                 const struct progress progress[2], struct extent **ret_references,
                 size_t *ret_count, struct error *error);

/* --- in one pass: both steps for each piece, with the seeds that any thread has found so far ---
 */

struct model_search;
struct piece_search;

/* For all threads of one process. The arguments must outlive it. */
struct model_search *model_search_new(const struct model_set *set,
                                      const struct tensor_index *index);
/* `search` may be NULL. */
void model_search_free(struct model_search *search);

/* For one thread. */
struct piece_search *piece_search_new(struct model_search *search);
/* Returns the references within a piece of memory, like model_search(). They are valid until the
 * next call. "model-changed", "out-of-memory". */
int piece_search_run(struct piece_search *search, const struct extent *piece, const void *data,
                     const struct extent **ret_references, size_t *ret_count, struct error *error);
void piece_search_free(struct piece_search *search);
