/* SPDX-License-Identifier: Apache-2.0 */
/* Records the models that the source has loaded (data/model/record.h). The notes of
 * these functions are collected in `capture->models`. */
#pragma once

#include "data/model/listing.h"

struct capture;

/* For files that the engine's command line names. `revision` is that of the listing. */
void capture_record_engine_model(struct capture *capture, const struct file_opener *opener,
                                 const struct model_listing *listing, const char *revision);

/* For an absolute path that the user names. */
void capture_record_named_model(struct capture *capture, const struct file_opener *opener,
                                const char *path);

void capture_note_unchecked_model(struct capture *capture, const char *reason);
