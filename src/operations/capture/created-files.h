/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Files that a tree has created, and that no other machine has: its own temporary files
 * (host/workload/own-files.h), and files that it has mapped, such as compiled kernels in a cache.
 * They are found twice: for preflight, and when the tree is frozen. Containers save them with their
 * other changes, except for compiled kernels on volumes. Private to src/operations/capture.
 *
 * On a subvolume of btrfs, temporary files are found only if its device can be seen.
 */
#pragma once

#include <jansson.h>
#include <stdint.h>

#include "host/workload/own-files-save.h"

struct capture;

struct created_files {
    struct own_files_choice own;
    char *tmpdir;   /* for OWN_FILES_TMPDIR_MEMBER, or NULL */
    json_t *mapped; /* for each path of a mapped file, whether it is saved */
    uint64_t bytes; /* of all that is saved */
    /* For each warning as text, its code. */
    json_t *warnings;
};

/* Fills `capture->created` for preflight. */
void capture_find_created_files(struct capture *capture);

/* Fails with "own-files-unknown" if that is among its warnings, and the request does not allow it.
 */
int capture_check_own_files(const struct capture *capture, struct error *error);

/* Fills it again, and saves the own files. The tree is frozen. Reports the warnings that are new.
 * The mapped files are left to kept_files_save(). `uses` has the compiled kernels
 * (host/state/compiled-kernels.h). Errors: "own-files-unknown", and those of own_files_save(). */
int capture_save_created_files(struct capture *capture, int root, json_t *uses,
                               struct error *error);

void created_files_done(struct created_files *files);
