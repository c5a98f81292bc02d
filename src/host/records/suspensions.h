/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records of suspended process trees, whose GPU state was moved off the GPU (`snapshotctl
 * suspend`). They are in <state>/.suspended/PID/, where PID is the first process of the tree:
 *
 * - `suspended` describes the saved state and its files. The tree is suspended while this file
 *   exists, and only `snapshotctl resume` resumes it.
 * - `draft` has the same contents, while the tree is being suspended and after it was resumed. The
 *   files that it names can be deleted.
 *
 * A rename changes one to the other. If a program is killed, the tree is therefore in one of these
 * two states.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "base/proc/tree.h"

/* Name of the record, for the GPU workers, which watch for it (host/gpu/worker/group.h). */
#define SUSPENSION_RECORD "suspended"

/* Prefix of the names of directories that contain the saved state. */
#define SUSPENSION_FILES_PREFIX "stasis-suspended-"

/* Opens the directory of a process tree, creates it if necessary, and waits for its lock. The lock
 * lasts until all duplicates of the descriptor are closed. The caller closes it. "interrupted",
 * "system". */
int suspension_open(const char *state, pid_t root, int *ret_directory, struct error *error);

/* Whether the tree is suspended. */
bool suspension_exists(int directory);

/* Finds a suspended process in `tree`: one that was suspended with its descendants, or one of these
 * with GPU state. `ret_member`: its pid; may be NULL. Returns the first process of the tree that
 * was suspended, for suspension_open(); it may be outside of `tree`, and may have ended. 0: no
 * process is suspended. */
pid_t suspension_find(const char *state, const struct process_tree *tree, pid_t *ret_member);

/* Writes the draft. The record must have a member "files": the path of the directory with the saved
 * state, or null. "system". */
int suspension_write_draft(int directory, const json_t *record, struct error *error);

/* Mark the tree as suspended or as resumed, by a rename. "system". */
int suspension_begin(int directory, struct error *error);
int suspension_end(int directory, struct error *error);

/* Reads the record of a suspended tree, as a new reference. "not-suspended",
 * "suspension-damaged". */
int suspension_read(int directory, json_t **ret_record, struct error *error);

/* Deletes the draft and the files that it names. */
void suspension_drop_draft(int directory);

/* Deletes the records and files of trees of which no suspended process lives. */
void suspensions_forget_ended(const char *state);
