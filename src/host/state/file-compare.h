/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares the files of a target with those that a snapshot describes (file-identity.h). Files with
 * a digest or a checksum are judged by their contents. Others are compared by their time, and by
 * their inode. Another inode proves no change, because the file may be a copy from a backup.
 */
#pragma once

#include <jansson.h>

#include "host/state/kinds.h"

/* Checks the list `opened`, and reports a note with all differences that don't prevent a restore.
 * The message of an error names all that do. Errors: "file-changed", else "output-changed", else
 * "file-missing"; "snapshot-manifest", and those of file_digests_read(). */
int file_compare_opened(const json_t *list, const struct state_files *files, struct error *error);

/* Checks the list `written`. `*ret_changes` names the files that have changed, or is NULL; the
 * caller frees it. Errors: "snapshot-manifest", and those of file_digests_read(). */
int file_compare_closed(const json_t *list, const struct state_files *files, char **ret_changes,
                        struct error *error);

/* Returns a new object whose keys are the paths of the logs that processes read and append to. */
json_t *file_compare_list_logs(const json_t *manifest);

/* The same for the files of which every byte has to be as it was. */
json_t *file_compare_list_required(const json_t *manifest);
