/* SPDX-License-Identifier: Apache-2.0 */
/* Copies between allocations on two GPUs. For the driver, allocations of this library are mapped
 * memory: unlike those of cuMemAlloc, only GPUs with peer access can copy them. Each function
 * replaces the driver's function of the same name. */
#pragma once

#include "host/gpu/driver/memory-abi.h"

stasis_cu_copy copies_copy, copies_copy_ptds;
stasis_cu_copy copies_copy_on_device, copies_copy_on_device_ptds;
stasis_cu_copy_async copies_copy_async, copies_copy_async_ptsz;
stasis_cu_copy_async copies_copy_on_device_async, copies_copy_on_device_async_ptsz;
stasis_cu_copy_batch_v1 copies_batch_v1, copies_batch_v1_ptsz;
stasis_cu_copy_batch copies_batch, copies_batch_ptsz;
stasis_cu_copy_with_attributes copies_with_attributes, copies_with_attributes_ptsz;
