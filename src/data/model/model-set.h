/* SPDX-License-Identifier: Apache-2.0 */
/* The open model files in which a checkpoint looks for the weights of a workload. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The bytes of one tensor in its file. In GGUF they include the padding up to the next one. */
struct tensor_range {
    uint64_t offset, length;
};

struct model_file {
    char *path; /* absolute, as the workload sees it */
    int fd;     /* for reading; use pread(2) */
    uint64_t bytes;
    struct tensor_range *tensors; /* sorted, not empty, disjoint, and within `bytes` */
    size_t tensor_count;
};

/* Owns its files. A zeroed set is empty. */
struct model_set {
    struct model_file *files;
    size_t count; /* at most MANIFEST_MODELS_MAXIMUM */
};

/* Returns the sum of the lengths of all tensors. */
uint64_t model_set_tensor_bytes(const struct model_set *set);

/* A folder may have the same weights twice. Returns whether the last file of a set is consolidated.
 * If both forms fit, references go to that one, because downloads rarely leave it out. */
bool model_set_last_form(const struct model_set *set);

void model_file_done(struct model_file *file);
void model_set_done(struct model_set *set);
