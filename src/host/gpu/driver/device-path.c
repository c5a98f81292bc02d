/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/driver/device-path.h"

#include <errno.h>

#include "base/basic/text.h"

static const struct device_path_ops *const only_staged[] = {&device_path_staged, NULL};
static const struct device_path_ops *const *paths = only_staged;

const struct device_path_ops *device_path_at(size_t index)
{
    for (size_t i = 0; i < index; i++) {
        if (!paths[i])
            return NULL;
    }
    return paths[index];
}

int device_path_find(const char *name, struct error *error)
{
    for (size_t i = 0; paths[i]; i++) {
        if (text_equal(paths[i]->name, name))
            return (int)i;
    }
    (void)error_set(error, "cuda-path-unknown", 0,
                    "Device memory of the snapshot was saved by the path \"%.64s\"",
                    name ? name : "");
    return -ENOENT;
}

void device_paths_set(const struct device_path_ops *const *table)
{
    paths = table;
}
