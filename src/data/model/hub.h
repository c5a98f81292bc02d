/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A repository in a Hugging Face cache, the folder models--ORG--NAME. `refs/` has the commit of
 * each branch and tag, and `snapshots/COMMIT/` the files. These are usually links to `blobs/`,
 * where a file is named by a hash of its contents.
 */
#pragma once

#include "base/proc/open-as.h"

bool hub_is_repository(const char *path);

/* Finds the folder of `revision`, a branch, tag or commit. NULL: "main", or else the only one. The
 * folder need not exist, and the caller frees its path. Errors: "model-path", with -EINVAL if the
 * repository has no such revision; "system". */
int hub_find_snapshot(const struct file_opener *opener, const char *repository,
                      const char *revision, char **ret_folder, struct error *error);

/* `path` is below the folder of a commit. Opens the file of that name and size below another
 * commit, "main" first. Returns the descriptor, or -ENOENT. */
int hub_open_in_other_commit(const struct file_opener *opener, const char *path, uint64_t bytes);

/* Returns the hash that names an open file in `blobs/`, or NULL. The caller frees it. */
char *hub_blob_name(int fd);
