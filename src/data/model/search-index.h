/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Says where in the model files a page of memory may come from. Each tensor has a few windows: at
 * its start, at its end, and at intervals. The index has a fingerprint for every eighth byte of a
 * window, which is as long as a page. So if a tensor is in memory at a multiple of 8, one of its
 * pages begins in each window, and one lookup for each page finds them.
 */
#pragma once

#include <stdbool.h>

#include "base/basic/cleanup.h"
#include "base/basic/error.h"
#include "data/model/model-set.h"

struct tensor_index;

struct tensor_hit {
    uint32_t file;
    uint64_t offset; /* of the page in the file; the whole page is within the tensor */
    const struct tensor_range *tensor;
};

/* Returns an empty index, which is shared with processes that start later. `set` must outlive it.
 * "out-of-memory". */
int tensor_index_new(const struct model_set *set, struct tensor_index **ret_index,
                     struct error *error);
/* Reads the windows. The caller must be a leaf. "model-changed", "interrupted". */
int tensor_index_fill(struct tensor_index *index, struct error *error);

/* Looks at the first bytes of a page only, so a hit has to be compared with the file. */
bool tensor_index_find(const struct tensor_index *index, const void *page,
                       struct tensor_hit *ret_hit);

/* `index` may be NULL. */
void tensor_index_free(struct tensor_index *index);

DEFINE_CLEANUP(free_tensor_index, struct tensor_index *, tensor_index_free)

/* Reads bytes within `file->bytes`. "model-changed": it is shorter now, or can't be read. */
int model_file_read_range(const struct model_file *file, uint64_t offset, void *buffer,
                          size_t length, struct error *error);
