/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/paths.h"

#include <unistd.h>

#include "host/gpu/memory/client.h"
#include "host/gpu/memory/direct.h"
#include "host/gpu/memory/storage.h"

void device_paths_use_all(void)
{
    static const struct device_path_ops *const paths[] = {&device_path_staged, &device_path_storage,
                                                          &device_path_direct, NULL};

    if (gpumem_client_id() == 0)
        gpumem_set_client_id((uint32_t)getpid());
    device_paths_set(paths);
}
