/* SPDX-License-Identifier: Apache-2.0 */
/* The models that an engine was started with (data/model/record.h), as rows of a table (table.h).
 * Their paths are followed anew: a link or a branch may lead elsewhere by now. */
#pragma once

#include <jansson.h>

#include "base/basic/reporter.h"
#include "base/proc/open-as.h"

struct model_comparison {
    const struct file_opener *opener;
    const json_t *compared_elsewhere; /* its keys are the paths of files that other checks read */
    struct reporter *reporter;
};

/* Compares the untrusted member with the files of a target. A model that it lacks is no difference.
 * Errors: "model-changed" and "model-unreadable", which name the files; "snapshot-manifest",
 * "interrupted", "system". */
int model_records_compare(const json_t *records, const struct model_comparison *request,
                          struct error *error);
