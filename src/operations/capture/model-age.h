/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tells whether a model file was replaced after its engine may have read it. Only times show that,
 * and a wrong "yes" for each pod would keep all of them from being restored.
 *
 * This is for an engine without a record of its reads, or one that has read none of the weights at
 * the model's path. A file counts as replaced if it, a folder or a link was put there after the
 * engine had started. For a server without threads, only the start of its script is known,
 * so it only gets a note. A Hugging Face cache is exempt, because an engine downloads into it by
 * itself.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/proc/tree.h"

struct engine_start {
    uint64_t usec; /* since 1970: the engine has read no file before */
    bool is_sure;  /* otherwise a script may have run for long before it became the engine */
};

struct engine_start engine_start_of(const struct process_tree *tree);

/* Whether the file at an absolute path below `root` was written after this date, or whether it, a
 * folder or a link on the way was put there since. */
bool path_is_newer_than(int root, const char *path, uint64_t usec);
