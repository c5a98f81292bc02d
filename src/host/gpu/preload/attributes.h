/* SPDX-License-Identifier: Apache-2.0 */
/* Attributes of this library's allocations. For the driver they are mapped memory, and the program
 * expects those of cuMemAlloc. Each function replaces the driver's function of the same name. */
#pragma once

#include "host/gpu/driver/memory-abi.h"

stasis_cu_mem_get_address_range attributes_mem_get_address_range;
stasis_cu_pointer_get_attribute attributes_pointer_get_attribute;
stasis_cu_pointer_get_attributes attributes_pointer_get_attributes;
stasis_cu_pointer_set_attribute attributes_pointer_set_attribute;
