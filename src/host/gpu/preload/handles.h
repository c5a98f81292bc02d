/* SPDX-License-Identifier: Apache-2.0 */
/* Virtual memory management by the program itself (PyTorch's expandable segments, NCCL). Memory
 * that returns has another handle of the driver. So the program gets handles of this library. Each
 * function replaces the driver's function of the same name. */
#pragma once

#include "host/gpu/driver/memory-abi.h"

stasis_cu_mem_create handles_mem_create;
stasis_cu_mem_release handles_mem_release;
stasis_cu_mem_map handles_mem_map;
stasis_cu_mem_unmap handles_mem_unmap;
stasis_cu_mem_set_access handles_mem_set_access;
stasis_cu_mem_export handles_mem_export;
stasis_cu_mem_import handles_mem_import;
stasis_cu_mem_retain_handle handles_mem_retain_handle;
stasis_cu_mem_get_properties handles_mem_get_properties;
stasis_cu_multicast_create handles_multicast_create;
stasis_cu_multicast_add_device handles_multicast_add_device;
stasis_cu_multicast_bind_mem handles_multicast_bind_mem;
stasis_cu_multicast_bind_mem_v2 handles_multicast_bind_mem_v2;
stasis_cu_endpoint_create handles_endpoint_create;
stasis_cu_endpoint_import handles_endpoint_import;
stasis_cu_endpoint_destroy handles_endpoint_destroy;
stasis_cu_endpoint_bind_mem handles_endpoint_bind_mem;
