/* SPDX-License-Identifier: Apache-2.0 */
/* Replaces the weights in the shards of a new snapshot with references to model files. For shards
 * that are sent while they are written, see data/model/filter.h. */
#pragma once

#include "data/bulk/writer.h"
#include "data/copy/progress.h"
#include "data/model/model-set.h"
#include "data/model/verdict.h"

/* All data of `writer` has to be written, beneath `directory`. If nothing is referred to, the data
 * is unchanged. So it is after "model-changed": a file has changed during the search, or can't be
 * read. Other codes: those of data/model/rewrite.h. */
int model_refer(struct bulk_writer *writer, int directory, const struct model_set *set,
                const struct progress *progress, struct found_weights *ret_weights,
                struct error *error);
