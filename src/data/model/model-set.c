/* SPDX-License-Identifier: Apache-2.0 */
#include "data/model/model-set.h"

#include "base/basic/cleanup.h"
#include "data/model/listing.h"

uint64_t model_set_tensor_bytes(const struct model_set *set)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < set->count; i++)
        for (size_t k = 0; k < set->files[i].tensor_count; k++)
            bytes += set->files[i].tensors[k].length;
    return bytes;
}

bool model_set_last_form(const struct model_set *set)
{
    return model_file_is_consolidated(set->files[set->count - 1].path);
}

void model_file_done(struct model_file *file)
{
    free(file->path);
    free(file->tensors);
    close_fd(&file->fd);
    *file = (struct model_file){.fd = -1};
}

void model_set_done(struct model_set *set)
{
    for (size_t i = 0; i < set->count; i++)
        model_file_done(&set->files[i]);
    free(set->files);
    *set = (struct model_set){0};
}
