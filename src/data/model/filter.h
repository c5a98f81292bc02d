/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps weights out of shards that are sent while they are written. The threads that save memory
 * search each piece, and record references instead of storing it.
 *
 * Only at the end is it known whether a file is worth referring to. If it is not, its weights are
 * stored after all, and come from the file: the source may have changed its memory by then.
 */
#pragma once

#include "data/copy/progress.h"
#include "data/model/verdict.h"

struct model_filter;

/* Reads samples of the files, in a leaf process. `set` must outlive the filter. "model-changed",
 * "out-of-memory", "interrupted". */
int model_filter_new(const struct model_set *set, struct model_filter **ret_filter,
                     struct error *error);

/* For bulk_writer_set_matcher(). It belongs to the filter. */
const struct bulk_matcher *model_filter_matcher(const struct model_filter *filter);

/* Call it once, when all data of `writer` is written. After "model-changed", the bulk data is
 * complete, with its weights. "model-unreadable": a file no longer has weights that were left out.
 * Also the codes of data/bulk/sink.h. */
int model_filter_finish(struct model_filter *filter, struct bulk_writer *writer,
                        const struct progress *progress, struct found_weights *ret_weights,
                        struct error *error);

/* `filter` may be NULL. */
void model_filter_free(struct model_filter *filter);
DEFINE_CLEANUP(free_model_filter, struct model_filter *, model_filter_free)
