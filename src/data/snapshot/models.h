/* SPDX-License-Identifier: Apache-2.0 */
/* Finds and checks the model files that a snapshot refers to. */
#pragma once

#include "base/proc/open-as.h"
#include "data/copy/helper.h"
#include "data/snapshot/snapshot.h"

/* Opens all files and compares their sizes. From then on the bulk data of the snapshot reads from
 * them. A file of a Hugging Face cache may be below another commit by now. The message names every
 * file that fails, and the code is that of the first one:
 * "model-missing", "model-unreadable", "model-changed". Also "system". */
int snapshot_open_models(struct snapshot *snapshot, const struct file_opener *opener,
                         struct error *error);

/* Opens them in the same way at other `paths`, one for each file of the manifest. */
int models_open_paths(const struct manifest *manifest, const char *const *paths,
                      const struct file_opener *opener, struct model_files **ret_models,
                      struct error *error);

/* Starts to check the bytes of the open files that no extent refers to. helper_finish() has the
 * result: the codes of data/bulk/model-files.h. */
int snapshot_check_models_start(struct snapshot *snapshot, struct helper **ret_helper,
                                struct error *error);
