/* SPDX-License-Identifier: Apache-2.0 */
/* Decides which model files a restore compares, and to which of them a snapshot may refer. */
#pragma once

#include <stdbool.h>

struct capture;

/* Removes the files that a restore would not find or could not use from `capture->models`, and
 * records the first reason there. `root`: the open "/" of the workload. Unless the user has `named`
 * the files, it also removes those in which a search would find nothing. */
void capture_models_choose(struct capture *capture, int root, bool named);

/* Whether a restore would not find the same file again, or has compared it in another way. `path`
 * has no links. */
bool capture_model_file_is_own(const struct capture *capture, const char *path, int fd);
