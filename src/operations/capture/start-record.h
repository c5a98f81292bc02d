/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses what a restore compares of the complete record of a start (host/reads/start-record.h). */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"

struct capture;

/* Applies what the profile, the pod and the open files say to `capture->reads`. `root` is the open
 * "/" of the workload, and `uses` is from file_uses_read(). */
void capture_start_record_prepare(struct capture *capture, int root, json_t *uses);

/* Whether the flag or the label has asked for the checkpoint. */
bool capture_start_record_is_required(const struct capture *capture);

/* With the flag or the label, it refuses a start that no copy could stand for. Errors:
 * "reads-unknown", "file-changed". */
int capture_start_record_check(const struct capture *capture, struct error *error);

/* Looks for deleted files in CRIU's images that a restore must not create before it has compared
 * the record. */
void capture_start_record_note_ghosts(struct capture *capture, int root);

/* Returns the new contents of READ_FILES_NAME, and adds START_RECORD_MEMBER to the manifest. */
json_t *capture_start_record_describe(struct capture *capture);
