/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses what a restore compares of the complete record of a start (host/reads/start-record.h). */
#pragma once

#include <jansson.h>
#include <stdbool.h>

struct capture;

/* Adds what the profile, the pod and the open files say to the facts in `capture->reads`. `root` is
 * the open "/" of the workload, and `uses` is from file_uses_read(). */
void capture_start_record_prepare(struct capture *capture, int root, json_t *uses);

/* Returns a new object with the lists "files", "paths" and "exempt" of READ_FILES_NAME, and
 * "excuses" for READ_EXCUSES_NAME. Its entries also have the members "facts", "differs" and
 * "rewritten", which no snapshot has. */
json_t *capture_start_record_choose(const struct capture *capture);

/* These return enum path_fact (host/reads/rules.h). The second adds FACT_IN_SNAPSHOT. */
unsigned capture_start_record_facts(const json_t *entry);
unsigned capture_start_record_last_facts(const struct capture *capture, const json_t *entry,
                                         const char *real);

/* Whether a mapped file has to be on the target, where a cold start would need it, too. Then the
 * snapshot must not bring it back. */
bool capture_start_record_needs_library(const struct capture *capture, const char *real);

/* Looks for deleted files in CRIU's images that a restore must not create before it has compared
 * the record. */
void capture_start_record_note_ghosts(struct capture *capture, int root);

/* Returns a new object with the contents of READ_FILES_NAME and its siblings by their names, and
 * adds START_RECORD_MEMBER to the manifest. */
json_t *capture_start_record_describe(struct capture *capture);
