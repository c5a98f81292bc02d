/* SPDX-License-Identifier: Apache-2.0 */
/* Finds and opens the model files that a path stands for, as a workload would. */
#pragma once

#include "base/basic/name-list.h"
#include "base/proc/open-as.h"
#include "data/model/model-set.h"

enum {
    MODEL_FOLDER_DEPTH_MAXIMUM = 3,     /* levels of folders that are searched below a path */
    MODEL_FOLDER_NAMES_MAXIMUM = 16384, /* in all of them together */
    MODEL_SET_TENSORS_MAXIMUM = 1 << 20,
};

/*
 * Adds the files with tensors to the set, each once. `path` is absolute, and one of:
 *
 *   a file       whatever its name. NAME-00001-of-00003.gguf stands for all three parts
 *   a folder     its files *.safetensors and *.gguf, also in folders below, but no hidden ones
 *   an index     NAME.safetensors.index.json stands for its folder
 *   a repository of a Hugging Face cache (models--ORG--NAME): the snapshot of `revision`, a branch,
 *                tag or commit. NULL: "main", or else the only snapshot
 *
 * After a failure the set may have some of the files. Errors: "model-path", with -ENOENT only if
 * `path` itself is missing; "model-format".
 */
int model_set_add_path(struct model_set *set, const struct file_opener *opener, const char *path,
                       const char *revision, struct error *error);

/* Adds one open file, if it has tensors. Takes `fd`. The same errors. */
int model_set_add_file(struct model_set *set, const char *path, int fd, struct error *error);

/* Opens a file or folder. `*ret_normal` is its path without "." and "..", which the caller frees.
 * Error: "model-path". */
int model_path_open(const struct file_opener *opener, const char *path, char **ret_normal,
                    int *ret_fd, struct error *error);

/* Lists an open folder. `*seen` counts the names in all folders of a model. "model-path" */
int model_folder_list(int folder, const char *path, size_t *seen, struct name_list *ret_list,
                      struct error *error);

/* For a name such as a-00001-of-00003.gguf: its end, from the first hyphen of the numbers, or NULL;
 * the number of parts, or 0; the name of another part, which the caller frees. */
const char *model_part_numbers(const char *path);
unsigned model_part_count(const char *path);
char *model_part_path(const char *path, unsigned number);

/* Returns the path without links that an open file has below `root`, or NULL. The caller frees it.
 */
char *model_real_path(int root, int fd);
